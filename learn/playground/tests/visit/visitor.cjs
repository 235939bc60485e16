/* What a visitor can do with the page, and see on it. */
const assert = require('node:assert/strict');

class Visitor {
  constructor(page, url) {
    this.page = page;
    this.url = url;
  }

  /* Loads the page anew, with this text behind the #. */
  async open(link) {
    await this.page.goto('about:blank');
    await this.page.goto(`${this.url}#${link}`);
    await this.ready();
  }

  async reload() {
    await this.page.reload();
    await this.ready();
  }

  async ready() {
    await this.page.waitForFunction(() => document.body.dataset.ready || document.getElementById('about').textContent.includes('cannot'));
    assert.doesNotMatch(await this.text('#about'), /cannot run/);
  }

  /* Does something that changes the address, and waits until the page has answered. */
  async navigate(deed) {
    await this.page.evaluate(() => { window.turned = new Promise((done) => addEventListener('hashchange', () => done(), { once: true })); });
    await deed();
    await this.page.evaluate(() => window.turned);
  }

  /* Goes through the browser's history: -1 is Back, and 1 is Forward. */
  async travel(steps) {
    await (steps < 0 ? this.page.goBack() : this.page.goForward());
    assert.ok(this.page.url().startsWith(this.url), 'the browser has left the page');
    await this.page.evaluate(() => new Promise(requestAnimationFrame));
  }

  /* Enters a link into the address bar of the open page. */
  enter(link) {
    return this.navigate(() => this.page.evaluate((link) => { location.hash = link; }, link));
  }

  /* Stops the time at a moment. How often a headless browser paints is its own affair. */
  go(ticks) {
    return this.page.evaluate(async (ticks) => {
      const time = await import('time');
      time.run(false);
      time.go(ticks);
    }, ticks);
  }

  /* Clicks what lies on top there, so something that hides a button is found. */
  async click(selector) {
    const target = this.page.locator(selector);
    assert.ok(await target.isVisible(), selector + ' is not shown');
    const [x, y, isOnTop] = await target.evaluate((element) => {
      element.scrollIntoView({ block: 'center' });
      const box = element.getBoundingClientRect(), place = [box.x + box.width / 2, box.y + box.height / 2];
      return [...place, element.contains(document.elementFromPoint(...place))];
    });
    assert.ok(isOnTop, 'something hides ' + selector);
    await this.page.mouse.click(x, y);
  }

  clickNode(number) { return this.click(`.node >> nth=${number - 1}`); }
  choose(tool) { return this.click(`[name=tool][value=${tool}]`); }
  press(key) { return this.page.keyboard.press(key); }
  text(selector) { return this.page.locator(selector).textContent(); }
  texts(selector) { return this.page.locator(selector).allTextContents(); }
  count(selector) { return this.page.locator(selector).count(); }
  async isPlaying() { return await this.page.getAttribute('#play', 'aria-label') === 'Pause'; }

  /* Does something, and waits until the clock shows another time. Returns that in seconds. */
  async moveClock(deed) {
    const before = await this.text('#clock');
    await deed();
    await this.page.waitForFunction((before) => document.getElementById('clock').textContent !== before, before);
    return parseFloat(await this.text('#clock'));
  }

  async watch(name) {
    if (await this.page.isVisible('#situation')) await this.page.selectOption('#situation', { label: name });
    else await this.click(`#situations >> text="${name}"`);
    await this.go(0);
  }

  async copyLink() {
    await this.page.evaluate(() => navigator.clipboard.writeText(''));
    await this.click('#share');
    await this.page.waitForFunction(() => document.getElementById('share').textContent === 'Copied');
    return (await this.page.evaluate(() => navigator.clipboard.readText())).split('#')[1];
  }

  /* Opens the dialog of traces, and returns its text. */
  async exportTrace() {
    await this.click('#tale');
    return this.page.inputValue('#tale-text');
  }

  /* Pastes a text into the open dialog, and watches it. */
  async importTrace(text) {
    await this.page.locator('#tale-text').evaluate((area, text) => { area.value = text; }, text);
    await this.click('#tale-watch');
  }

  /* All that the page shows of the run. */
  async picture() {
    const parts = ['#clock', '#news', '#wishes', '#logs', '.node', '.link.cut'];
    return Promise.all(parts.map((part) => this.texts(part)));
  }
}

module.exports = { Visitor };
