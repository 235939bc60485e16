/* A link or a trace is read whole, or refused with its cause, and the current run stays. */
const assert = require('node:assert/strict');

const RELEASE_8 = '5.7~541w~1099x1~3958w@5433!130a71';
const CHECKSUM = /^# Playground checksum: .*\n/m;

module.exports = {
  async 'a damaged link is refused, and one that was mailed is read'(visitor) {
    await visitor.open('garbage');
    assert.match(await visitor.text('#notice'), /damaged.*garbage/);
    await visitor.enter(RELEASE_8);
    const run = await visitor.picture();
    assert.equal(await visitor.text('#clock'), '0.543 s');
    for (const link of ['5.7~541w~109', RELEASE_8.replace('x1', 'x9')]) {
      await visitor.enter(link);
      assert.match(await visitor.text('#notice'), /damaged.*109/);
      assert.deepEqual(await visitor.picture(), run);
    }
    await visitor.open(RELEASE_8.replaceAll('~', '%7E').replace('@', '%40').replace('!', '%21') + ').');
    assert.deepEqual(await visitor.picture(), run);
    assert.doesNotMatch(await visitor.text('#notice'), /damaged/);
  },

  async 'a wrong trace is refused in its dialog'(visitor) {
    await visitor.open(RELEASE_8);
    const [run, trace] = [await visitor.picture(), (await visitor.exportTrace()).replace(CHECKSUM, '')];
    for (const [text, cause] of [
      [trace.replace('heartbeat 50ms', 'heartbeat 500ms'), /heartbeat/],
      [trace + 'frame 20', /frame/],
      [trace + 'crash n7', /n7/],
      ['oops', /oops/],
      ['', /empty/],
      [trace.repeat((1 << 20) / trace.length + 1), /too long/],
    ]) {
      await visitor.importTrace(text);
      assert.match(await visitor.text('#tale-notice'), cause);
    }
    await visitor.press('Escape');
    await visitor.go(5433);
    assert.deepEqual(await visitor.picture(), run);
  },

  async 'a changed export is refused, unless its checksum is deleted'(visitor) {
    await visitor.open('5.7~1100d12~1700w~3800w@4700');
    const [run, trace] = [await visitor.picture(), await visitor.exportTrace()];
    const uncut = trace.replace(/^.* cut .*\n/gm, '');
    for (const text of [uncut, trace.split('\n').toSpliced(137, 21).join('\n'), trace + trace]) {
      await visitor.importTrace(text);
      assert.match(await visitor.text('#tale-notice'), /refused.*delete the line “# Playground checksum/);
      assert.deepEqual(await visitor.picture(), run);
    }
    await visitor.importTrace(uncut.replace(CHECKSUM, ''));
    assert.match(await visitor.text('#clock'), /^step/);
  },

  async 'a panic of the simulator leaves the run as it was'(visitor) {
    // No input is known that causes one, so the next call traps in its place.
    // After a real panic the run stays borrowed, so that instance traps on every later call too.
    await visitor.page.addInitScript(() => {
      const Instance = WebAssembly.Instance;
      WebAssembly.Instance = function (program) {
        const { exports } = new Instance(program);
        let hasTrapped = false;
        const tell = (length) => {
          hasTrapped ||= window.panics;
          if (!hasTrapped) return exports.tell(length);
          window.panics = false;
          throw new WebAssembly.RuntimeError('unreachable');
        };
        return { exports: { ...exports, tell } };
      };
    });
    await visitor.open(RELEASE_8);
    const run = await visitor.picture();
    await visitor.page.evaluate(() => { window.panics = true; });
    await visitor.enter('3.1');
    assert.match(await visitor.text('#notice'), /has failed/);
    await visitor.go(100);
    assert.equal(await visitor.text('#clock'), '0.010 s');
    await visitor.go(5433);
    assert.deepEqual(await visitor.picture(), run);
  },

  async 'an exported run comes back with its cuts and labels, or says what it lacks'(visitor) {
    await visitor.open('');
    await visitor.watch('two leaders');
    await visitor.go(3400);
    const logs = await visitor.texts('#logs tbody');
    await visitor.importTrace(await visitor.exportTrace());
    await visitor.go(1000000);
    await visitor.open(await visitor.copyLink());
    assert.equal(await visitor.count('.link.cut'), 6);
    assert.deepEqual(await visitor.texts('#logs tbody'), logs);
    assert.equal(await visitor.text('#notice'), '');
    await visitor.watch('a snapshot is sent');
    await visitor.go(9000);
    await visitor.exportTrace();
    assert.match(await visitor.text('#tale-notice'), /cannot hold a snapshot/);
  },

  async 'the run outlives a look at the other page and a reload'(visitor) {
    await visitor.open('');
    await visitor.clickNode(2);
    await visitor.navigate(() => visitor.click('#to-rings'));
    await visitor.reload();
    await visitor.navigate(() => visitor.click('#to-group'));
    await visitor.reload();
    assert.deepEqual(await visitor.texts('.node.off .name'), ['2']);
  },
};
