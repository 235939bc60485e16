/* The README's keys work after the mouse was used, and all buttons fit a small laptop. */
const assert = require('node:assert/strict');

module.exports = {
  async 'the keys work after the mouse was used'(visitor) {
    await visitor.open('');
    for (const selector of ['.node >> nth=4', '#write', '#steady']) {
      await visitor.click(selector);
      const deeds = await visitor.page.evaluate(() => location.hash);
      await visitor.press('Space');
      assert.equal(await visitor.isPlaying(), true, selector);
      await visitor.press('Space');
      assert.equal(await visitor.isPlaying(), false, selector);
      assert.equal(await visitor.page.evaluate(() => location.hash), deeds, selector);
    }
    for (const [selector, key, deed] of [['[value=power]', '2', /x2!/], ['[value=read]', 'w', /w!/], ['#when', 'r', /r!/]]) {
      await visitor.click(selector);
      await visitor.press(key);
      assert.match(await visitor.page.evaluate(() => location.hash), deed);
    }
  },

  async 'the space bar, the slider and the arrow keys move the time'(visitor) {
    await visitor.open('5.7~3000x1');
    assert.ok(await visitor.moveClock(() => visitor.press('Space')) > 0);
    await visitor.press('Space');
    await visitor.go(0);
    // The slider spans a second, and the click is in its middle.
    const middle = await visitor.moveClock(() => visitor.click('#when'));
    assert.ok(Math.abs(middle - 0.5) < 0.02, middle + ' s');
    await visitor.go(2900);
    assert.equal(await visitor.moveClock(() => visitor.press('ArrowRight')), 0.3);
    assert.deepEqual(await visitor.texts('.node.off .name'), ['1']);
    assert.equal(await visitor.moveClock(() => visitor.press('ArrowLeft')), 0);
    assert.equal(await visitor.count('.node.off'), 0);
  },

  async 'a dialog and a control that was reached with Tab keep their keys'(visitor) {
    await visitor.open('');
    await visitor.exportTrace();
    await visitor.press('Tab');
    await visitor.press('1');
    assert.equal(await visitor.count('.node.off'), 0);
    await visitor.press('Escape');
    await visitor.click('#write');
    await visitor.press('Tab');
    await visitor.press('Space');
    assert.match(await visitor.text('#news'), /A client reads/);
    assert.equal(await visitor.isPlaying(), false);
  },

  async 'all buttons are in sight, and a trace shows whole logs'(visitor) {
    for (const link of ['', '7.1~100a1@9000']) {
      await visitor.open(link);
      const unseen = await visitor.page.locator('#group :is(button, select, input):visible').evaluateAll((controls) => controls.filter((control) => {
        const { left, right, top, bottom } = control.getBoundingClientRect(), middle = (left + right) / 2;
        return [top + 2, bottom - 2].some((y) => !control.contains(document.elementFromPoint(middle, y)));
      }).map((control) => control.id || control.value));
      assert.deepEqual(unseen, [], link);
    }
    await visitor.importTrace(await visitor.exportTrace());
    await visitor.go(1000000);
    await visitor.open(await visitor.copyLink());
    assert.equal(await visitor.text('#logs thead th >> nth=0'), '1');
  },
};
