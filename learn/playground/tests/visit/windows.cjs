/* Every part of the page can be reached in any window from 320 px of width or 390 px of height on. */
const assert = require('node:assert/strict');

/** @typedef {import('./visitor.cjs').Visitor} Visitor */

/* Phones, small laptops, and both sides of each size at which the layout changes. */
const WINDOWS = [
  [320, 390], [320, 568], [667, 390], [800, 390], [800, 601], [801, 390], [801, 721], [844, 390],
  [915, 412], [1093, 520], [1199, 650], [1200, 390], [1200, 721], [1366, 650], [1400, 921],
];
const CONTROLS = 'h1, h2, a, button, select, input, textarea';

/**
 * Names the parts that are covered or cut off, even after a visitor has scrolled to them.
 * @param {string} selector
 * @returns {string[]}
 */
function unreachable(selector) {
  const isReached = (/** @type {Element} */ part) => {
    part.scrollIntoView({ block: 'center' });
    // A link may run over two lines.
    const { left, right, top, bottom } = part.getClientRects()[0], [x, y] = [(left + right) / 2, (top + bottom) / 2];
    const places = [[x, top + 2], [x, bottom - 2], [left + 2, y], [right - 2, y]];
    return places.every(([x, y]) => part.contains(document.elementFromPoint(x, y)));
  };
  const parts = [...document.querySelectorAll(selector)].filter((part) => part.checkVisibility());
  const names = parts.filter((part) => !isReached(part)).map((part) => part.id || part.textContent);
  const { scrollWidth, clientWidth } = document.documentElement;
  return scrollWidth > clientWidth ? ['the page is too wide', ...names] : names;
}

/**
 * @param {Visitor} visitor
 * @param {string} selector The parts that must be reached in each window.
 */
async function reachEverywhere({ page }, selector) {
  const faults = [];
  for (const [width, height] of WINDOWS) {
    await page.setViewportSize({ width, height });
    // The page gets its resize event before the next frame.
    await page.evaluate(() => new Promise(requestAnimationFrame));
    const names = await page.evaluate(unreachable, selector);
    if (names.length) faults.push(`${width} × ${height}: ${names.join(', ')}`);
  }
  assert.deepEqual(faults, []);
}

/** @type {Record<string, (visitor: Visitor) => Promise<void>>} */
module.exports = {
  async 'every part of a run can be reached in every window'(visitor) {
    const parts = `${CONTROLS}, #about, #notice, .node .body, #news li:last-child, #wishes, #logs tbody th, .legend > span, #past, #clock`;
    await visitor.open('7.1~100a1@9000');
    await reachEverywhere(visitor, parts);
    await visitor.watch('figure 8');
    await visitor.go(9000);
    await reachEverywhere(visitor, parts);
  },

  async 'the dialog and the placement can be reached in every window'(visitor) {
    await visitor.open('5.7~100r~200p2@900');
    await visitor.exportTrace();
    await reachEverywhere(visitor, `dialog :is(${CONTROLS}, p)`);
    await visitor.open('rings');
    for (const place of [4, 5, 6]) await visitor.click(`#ring-nodes button >> nth=${place}`);
    await reachEverywhere(visitor, `${CONTROLS}, #circle, #shares tr, #moved`);
  },
};
