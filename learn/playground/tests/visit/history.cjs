/* Whatever replaces the run is undone by the browser's Back, and a reload shows the same view. */
const assert = require('node:assert/strict');

/** @typedef {import('./visitor.cjs').Visitor} Visitor */

/**
 * The run, and all that the page says and offers around it.
 * @param {Visitor} visitor
 * @returns {Promise<unknown[]>}
 */
async function view(visitor) {
  const { page } = visitor;
  const values = await page.locator('#group select, [name=tool]:checked').evaluateAll((controls) => controls.map((control) => control.value));
  return [await visitor.picture(), await visitor.texts('#about, #notice'), await visitor.isPlaying(), await page.getAttribute('#when', 'max'), values];
}

/** @type {Record<string, (visitor: Visitor) => Promise<unknown>>} */
const REPLACEMENTS = {
  'a scenario': (visitor) => visitor.watch('two leaders'),
  'a trace': async (visitor) => visitor.importTrace(await visitor.exportTrace()),
  'a new seed': (visitor) => visitor.click('#luck'),
  'another protocol': (visitor) => visitor.page.selectOption('#protocol', 'paxos'),
  'another size': (visitor) => visitor.page.selectOption('#size', '3'),
  'a link': (visitor) => visitor.enter('3.1~100w@900'),
  'an action in the past': (visitor) => visitor.clickNode(4),
};

/** @type {Record<string, (visitor: Visitor) => Promise<void>>} */
module.exports = {
  async 'Back returns to the former run, and Forward to the later one'(visitor) {
    await visitor.open('');
    await visitor.click('#write');
    await visitor.go(2000);
    await visitor.clickNode(2);
    await visitor.go(12000);
    await visitor.go(1500);
    const former = await view(visitor);
    for (const [name, replace] of Object.entries(REPLACEMENTS)) {
      await replace(visitor);
      await visitor.go(1700);
      const later = await view(visitor);
      await visitor.travel(-1);
      assert.deepEqual(await view(visitor), former, name);
      await visitor.travel(1);
      assert.deepEqual(await view(visitor), later, name);
      await visitor.travel(-1);
    }
  },

  async 'an action that only continues the run, and a refused trace, leave nothing for Back'(visitor) {
    await visitor.open('');
    const entries = () => visitor.page.evaluate(() => history.length), before = await entries();
    await visitor.click('#write');
    await visitor.go(500);
    await visitor.clickNode(2);
    await visitor.exportTrace();
    await visitor.importTrace('oops');
    assert.equal(await entries(), before);
  },

  async 'Back returns to a future that was watched, although it has no action'(visitor) {
    await visitor.open('');
    await visitor.clickNode(1);
    await visitor.go(9000);
    await visitor.go(2000);
    const former = await view(visitor);
    await visitor.clickNode(1);
    await visitor.travel(-1);
    assert.deepEqual(await view(visitor), former);
  },

  async 'Back to the placement keeps the run that was shown last'(visitor) {
    await visitor.open('');
    await visitor.click('#to-rings');
    await visitor.click('#to-group');
    await visitor.clickNode(2);
    await visitor.travel(-1);
    await visitor.click('#to-group');
    assert.equal(await visitor.count('.node.off'), 1);
  },

  async 'Play yourself keeps the protocol, and Back returns to the scenario'(visitor) {
    await visitor.open('');
    await visitor.watch('the same with Paxos');
    await visitor.go(2000);
    const scenario = await view(visitor);
    await visitor.click('#about a');
    assert.equal(await visitor.page.inputValue('#protocol'), 'paxos');
    await visitor.travel(-1);
    assert.deepEqual(await view(visitor), scenario);
  },

  async 'a reload shows the same view'(visitor) {
    await visitor.page.emulateMedia({ reducedMotion: 'no-preference' });
    await visitor.open('5.7~100o1@200');
    await visitor.choose('isolate');
    await visitor.page.selectOption('#speed', '2');
    for (const name of ['another protocol', 'an action in the past', 'a scenario', 'a trace']) {
      await REPLACEMENTS[name](visitor);
      await visitor.go(2345);
      const before = await view(visitor);
      await visitor.reload();
      assert.deepEqual(await view(visitor), before, name);
    }
    await visitor.watch('two leaders');
    await visitor.go(3000);
    await visitor.click('#play');
    await visitor.reload();
    assert.equal(await visitor.isPlaying(), true);
    assert.ok(parseFloat(await visitor.text('#clock')) >= 0.3);
  },

  async 'a reload shows the same placement'(visitor) {
    await visitor.open('rings');
    await visitor.click('#ring-nodes button >> nth=5');
    await visitor.click('#points');
    const before = await visitor.text('#rings');
    await visitor.reload();
    assert.equal(await visitor.text('#rings'), before);
  },

  async 'an action at the start is undone by going back'(visitor) {
    await visitor.open('');
    await visitor.clickNode(1);
    assert.equal(await visitor.count('.node.off'), 1);
    await visitor.click('#back');
    assert.equal(await visitor.count('.node.off'), 0);
  },
};
