/*
 * Visits the playground in Chromium, with a real mouse and keyboard. The CI step `playground` runs
 *
 *     node main.cjs BROWSER PAGE DIRECTORY [FLAG ...]
 *
 * It leaves screenshots in the directory, and the versions of the runs in its file `versions`.
 */
const assert = require('node:assert/strict');
const { writeFileSync } = require('node:fs');
const { join } = require('node:path');
const { pathToFileURL } = require('node:url');
const { chromium } = require('playwright-core');
const { Visitor } = require('./visitor.cjs');

const [executablePath, file, directory, ...args] = process.argv.slice(2);
const LAPTOP = { width: 1366, height: 650 }, PHONE = { width: 360, height: 740 };
const SIDEWAYS = { width: 844, height: 390 }, SMALL_LAPTOP = { width: 1093, height: 520 };
const CHECKS = [
  ['laptop', LAPTOP, { ...require('./basics.cjs'), ...require('./inputs.cjs'), ...require('./sentences.cjs'), ...require('./history.cjs'), ...require('./laptop.cjs') }],
  ['phone', PHONE, { ...require('./basics.cjs'), ...require('./phone.cjs') }],
  ['phone-sideways', SIDEWAYS, require('./basics.cjs')],
  ['small-laptop', SMALL_LAPTOP, require('./windows.cjs')],
];

async function visit(browser, viewport, check) {
  // With reduced motion the page waits, so that only the visitor moves its clock.
  const context = await browser.newContext({ viewport, reducedMotion: 'reduce', permissions: ['clipboard-read', 'clipboard-write'] });
  // The step as a whole has a limit, in case it hangs.
  context.setDefaultTimeout(0);
  const errors = [];
  context.on('weberror', (error) => errors.push(error.error()));
  await check(new Visitor(await context.newPage(), pathToFileURL(file).href));
  assert.deepEqual(errors, []);
  await context.close();
}

async function main() {
  // Chromium does not start with its sandbox as root.
  const browser = await chromium.launch({ executablePath, args, chromiumSandbox: process.getuid?.() !== 0 });
  try {
    for (const [window, viewport, checks] of CHECKS) {
      for (const [name, check] of Object.entries(checks)) {
        console.log(`   ${window}: ${name}`);
        await visit(browser, viewport, check);
      }
      await visit(browser, viewport, async (visitor) => {
        await visitor.open('');
        await visitor.watch('two leaders');
        await visitor.go(3240);
        await visitor.page.screenshot({ path: join(directory, window + '.png'), fullPage: viewport !== PHONE });
      });
    }
    await visit(browser, LAPTOP, async (visitor) => {
      const versions = [];
      for (const link of ['5.7', 'p5.7']) {
        await visitor.open(link);
        versions.push((await visitor.copyLink()).split('!')[1]);
      }
      writeFileSync(join(directory, 'versions'), versions.join(' '));
    });
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
