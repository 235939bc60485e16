/* Every sentence and mark follows from the run. An act that a protocol lacks is not offered. */
const assert = require('node:assert/strict');

module.exports = {
  async 'Paxos neither offers nor announces what it lacks'(visitor) {
    await visitor.open('');
    await visitor.choose('clock');
    await visitor.clickNode(2);
    assert.match(await visitor.text('#news'), /clock/);
    await visitor.page.selectOption('#protocol', 'paxos');
    assert.match(await visitor.text('#notice'), /left out/);
    for (const part of ['[value=clock]', '[value=member]', '#broken']) assert.equal(await visitor.page.isVisible(part), false);
    await visitor.clickNode(2);
    await visitor.choose('pause');
    await visitor.clickNode(2);
    assert.match(await visitor.text('#notice'), /cannot freeze/);
    assert.doesNotMatch(await visitor.text('#news'), /clock|paused/);
  },

  async 'a transfer to a node that is off is said to have failed'(visitor) {
    await visitor.open('5.7~500x3~600t3~700w@6000');
    assert.match(await visitor.text('#news li >> nth=-1'), /transfer .* has failed/);
  },

  async 'a new seed is named'(visitor) {
    await visitor.open('');
    await visitor.click('#luck');
    assert.match(await visitor.text('#about'), /5 nodes, Raft and seed 8\./);
  },

  async 'the last node of the placement says why it stays'(visitor) {
    await visitor.open('rings');
    for (const place of [0, 1, 2, 3]) await visitor.click(`#ring-nodes button >> nth=${place}`);
    assert.match(await visitor.text('#moved'), /^Node 4 stays, because/);
    assert.match(await visitor.text('#circle'), /Nothing moves/);
  },

  async 'a click on a node of a trace says that nothing happens'(visitor) {
    await visitor.open('');
    await visitor.importTrace(await visitor.exportTrace());
    await visitor.clickNode(1);
    assert.match(await visitor.text('#notice'), /can only be watched/);
  },

  async 'the dialog says that it has copied a trace'(visitor) {
    // The word would vanish after a while.
    await visitor.page.addInitScript(() => { window.setTimeout = () => 0; });
    await visitor.open('');
    await visitor.exportTrace();
    await visitor.click('#tale-copy');
    assert.equal(await visitor.text('#tale-copy'), 'Copied');
  },

  async 'a link that has lost its checksum is said to be cut short'(visitor) {
    await visitor.open('5.7~100w~100x2@900');
    await visitor.open((await visitor.copyLink()).slice(0, -4));
    assert.match(await visitor.text('#notice'), /cut short/);
  },

  async 'a learner of a trace is drawn as a non-voter'(visitor) {
    await visitor.open('');
    await visitor.exportTrace();
    await visitor.importTrace('hosts 3\nmembers n1 n2\nauto network disk\nreconfigure n1 +n3:learner');
    await visitor.go(1000000);
    assert.deepEqual(await visitor.texts('.node .role'), ['leader', 'follower', 'non-voter']);
  },

  async 'a trace shows steps, and no time that did not happen'(visitor) {
    const TIME = /\d m?s|real time|× slower/;
    // The history is a canvas, so its words are noted as they are drawn.
    await visitor.page.addInitScript(() => {
      window.drawn = [];
      CanvasRenderingContext2D.prototype.fillText = (words) => window.drawn.push(words);
    });
    const shown = async () => [
      ...await visitor.texts('#clock, #news time, #wishes li'),
      await visitor.page.getAttribute('#when', 'aria-valuetext'),
      ...await visitor.page.evaluate(() => [...document.getElementById('speed').options].map((option) => option.label)),
      ...await visitor.page.evaluate(() => window.drawn.splice(0)),
    ];
    await visitor.open('5.7~100w@2000');
    const live = await shown();
    for (const words of ['0.200 s', '0.1 s', 'real time']) assert.ok(live.includes(words), words);
    await visitor.importTrace(await visitor.exportTrace());
    await shown();
    await visitor.go(Number(await visitor.page.getAttribute('#when', 'max')));
    assert.doesNotMatch((await shown()).join(), TIME);
    assert.match(await visitor.text('#clock'), /^step [1-9]\d*$/);
    assert.deepEqual(await visitor.texts('#wishes li'), ['Acommitted']);
    await visitor.page.hover('#past');
    assert.match(await visitor.text('#point'), /^step \d+: node/);
  },

  async 'every scenario plays, and is told in plain words'(visitor) {
    await visitor.open('');
    const told = {};
    for (const name of await visitor.texts('#situations a')) {
      await visitor.watch(name);
      await visitor.go(Number(await visitor.page.getAttribute('#when', 'max')));
      told[name] = await visitor.text('#news');
      assert.ok(await visitor.count('#news li') > 1, name);
    }
    assert.match(told['a snapshot is sent'], /installs a snapshot/);
    await visitor.watch('a disk that forgets');
    await visitor.go(20000);
    await visitor.importTrace(await visitor.exportTrace());
    await visitor.go(1000000);
    assert.match(await visitor.text('#news li >> nth=-1'), /An invariant is violated[^{(]*$/);
  },
};
