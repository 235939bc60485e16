/* A phone shows only a part of the page, and what the page has to say comes into that part. */
const assert = require('node:assert/strict');

const scrollDown = (visitor) => visitor.page.evaluate(() => scrollTo(0, document.body.scrollHeight));
const isInView = (visitor, selector) => visitor.page.locator(selector).evaluate((element) => {
  const { left, right, top, bottom } = element.getBoundingClientRect();
  return [top + 2, bottom - 2].every((y) => element.contains(document.elementFromPoint((left + right) / 2, y)));
});

module.exports = {
  async 'a notice is scrolled into view'(visitor) {
    await visitor.page.setViewportSize({ width: 390, height: 664 });
    await visitor.open('');
    // The second refusal has the same words as the first.
    for (let count = 0; count < 2; count++) {
      await scrollDown(visitor);
      assert.equal(await isInView(visitor, '#about'), false);
      await visitor.enter('5.7~541w~');
      assert.equal(await isInView(visitor, '#notice'), true);
      assert.match(await visitor.text('#notice'), /cut short/);
    }
    await scrollDown(visitor);
    await visitor.go(100);
    assert.equal(await isInView(visitor, '#notice'), false, 'the passing time does not scroll');
    for (const [step, selector] of [['crash n2', '#about'], ['restart n2', '#notice']]) {
      await visitor.exportTrace();
      await visitor.importTrace('hosts 3\nmembers n1 n2 n3\n' + step);
      assert.equal(await isInView(visitor, selector), true, step);
    }
  },
};
