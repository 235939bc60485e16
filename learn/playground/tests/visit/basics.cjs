/* A visitor's first minutes, in any window. */
const assert = require('node:assert/strict');

module.exports = {
  async 'another leader follows one that is switched off'(visitor) {
    await visitor.open('');
    await visitor.go(500);
    const [first] = await visitor.texts('.leads .name');
    await visitor.clickNode(first);
    await visitor.go(9000);
    assert.deepEqual(await visitor.texts('.node.off .name'), [first]);
    assert.equal(await visitor.count('.leads'), 1);
    await visitor.click('#write');
    await visitor.go(10000);
    assert.equal(await visitor.count('#wishes .committed'), 1);
    await visitor.clickNode(first);
    await visitor.go(12000);
    assert.equal(await visitor.count('.follows'), 4);
    assert.ok(await visitor.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'the page is too wide');
  },

  async 'one button splits and heals, and the writes of the minority are lost'(visitor) {
    await visitor.open('');
    await visitor.click('#split');
    assert.equal(await visitor.count('.link.cut'), 6);
    for (let count = 0; count < 3; count++) await visitor.click('#write');
    await visitor.go(10000);
    await visitor.click('#write');
    assert.equal(await visitor.text('#split'), 'Heal');
    await visitor.click('#split');
    await visitor.go(15000);
    assert.equal(await visitor.count('.link.cut'), 0);
    assert.deepEqual([await visitor.count('#wishes .lost'), await visitor.count('#wishes .committed')], [3, 1]);
  },

  async 'live play, its replay and its link are one run'(visitor) {
    await visitor.open('');
    await visitor.click('#steady');
    await visitor.choose('isolate');
    await visitor.clickNode(1);
    await visitor.go(6166);
    const [live, link] = [await visitor.picture(), await visitor.copyLink()];
    assert.match(link, /^5\.7~1a1~1i1@6166!/);
    await visitor.go(100);
    assert.notDeepEqual(await visitor.picture(), live);
    await visitor.go(6166);
    assert.deepEqual(await visitor.picture(), live);
    await visitor.page.emulateMedia({ reducedMotion: 'no-preference' });
    await visitor.open(link);
    assert.equal(await visitor.isPlaying(), false);
    assert.deepEqual(await visitor.picture(), live);
    assert.equal(await visitor.text('#notice'), '');
  },

  async 'a link that is copied at the start waits there'(visitor) {
    await visitor.open('');
    const link = await visitor.copyLink();
    await visitor.page.emulateMedia({ reducedMotion: 'no-preference' });
    for (const text of [link, link.replace('@', '%40').replace('!', '%21') + ').']) {
      await visitor.open(text);
      assert.equal(await visitor.isPlaying(), false, text);
    }
    await visitor.open('5.7');
    assert.equal(await visitor.isPlaying(), true);
  },
};
