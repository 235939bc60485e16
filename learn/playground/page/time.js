/* Where in its time a story is. Ticks are tenths of a millisecond. */
const TICKS_MAX = 6000000;

let state, playing = false, last = 0;
/* Where a hand wants to go. In a long story that takes longer than the hand does, so only the latest wish counts. */
let wanted = null;
/* Up to where the story is known, and where the clock of the page is. */
let end = 0, target = 0;
/* The history up to `end`, while `end` lies ahead. */
let ahead = null;

function arrive() {
  const deeds = state.story.split('~').slice(1).map((deed) => parseInt(deed));
  target = state.now;
  end = Math.max(target, state.end, ...deeds.map((deed) => deed + 5000));
  size = 0; point = null;
  $('news').replaceChildren();
  look();
  show();
}
/* What lies ahead, played to its end once, and back again. */
function look() {
  ahead = null;
  if (end <= state.now || state.broken) return;
  const now = state.now, seen = tell('to ' + end);
  if (seen.broken) end = seen.now;
  ahead = tell('past 0 ' + end);
  state = tell('to ' + now);
}
function open(link) {
  state = tell('open ' + (link || '5.7'));
  arrive();
}
function go(ticks) {
  if (ticks < state.now && !ahead) ahead = tell('past 0 ' + state.now);
  target = Math.max(0, Math.min(ticks, TICKS_MAX));
  state = tell('to ' + Math.floor(target));
  end = Math.max(end, state.now);
  if (state.now >= end) ahead = null;
  show();
}
/* What is done now takes the place of all that was to come. */
function act(deed) {
  state = tell('do ' + deed);
  ahead = null;
  end = state.now;
  address();
  show();
}
function next() {
  run(false);
  state = tell('step');
  target = state.now;
  end = Math.max(end, target);
  if (target >= end) ahead = null;
  show();
}
function back() {
  run(false);
  const before = state.news.map(([at]) => at).filter((at) => at < state.now - 1).pop();
  go(before ?? Math.max(0, state.now - 500));
}
function run(is) {
  playing = is;
  $('sign').setAttribute('d', is ? 'M3 2h4v12H3zM9 2h4v12H9z' : 'M4 1v14l10-7z');
  set($('play'), 'aria-label', is ? 'Pause' : 'Play');
}
function frame(now) {
  const passed = Math.min(now - last, 100);
  last = now;
  if (wanted !== null) { const there = wanted; wanted = null; go(there); }
  if (playing && (state.broken || state.now >= TICKS_MAX)) run(false);
  if (playing) go(target + passed * Number($('speed').value));
  requestAnimationFrame(frame);
}

/* A link has the story, and the version of the code that makes of it what one sees. */
const link = (at) => '#' + state.story + (at ? '@' + at : '') + '!' + state.version;
function address() {
  // Some browsers refuse this for files; the button still copies the link.
  try { history.replaceState(null, '', link()); } catch { /* nothing is lost */ }
}
