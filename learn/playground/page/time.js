/* Which run is shown, and where in its time it is. Ticks are tenths of a millisecond. */
import { $, set } from 'dom';
import { remember, tell } from 'door';
import { keepView, pushEntry, replaceEntry } from 'entries';
import { placement } from 'rings';
import { revealNotice, show, showAnew } from 'show';

export const TICKS_MAX = 6000000;

export let state, playing = false;
/* Why the latest request was refused. The next one clears it. */
export let refusal = '';
/* How the run may differ from what was asked for. */
export let notice = '';
/* The number of the scenario that is watched, 'varied' after a new seed or group, or null. An action clears it. */
export let origin = null;
/* Up to where the story is known. */
export let end = 0;
/* The history up to `end`, while `end` lies ahead. */
export let ahead = null;
/* What follows the # in the address of the run. */
export let link = '';
/* Where the clock of the page is, and when the latest frame was drawn. */
let target = 0, last = 0;
/* Where a hand wants to go. In a long story that takes longer than the hand does, so only the latest wish counts. */
let wanted = null;

/* Sends a line that is answered with a state. Returns whether the world has accepted it. */
function order(line) {
  const answer = tell(line);
  if (answer.refused) refusal = answer.refused;
  else state = answer;
  return !answer.refused;
}
export function dismiss() { refusal = ''; }

/* All that Back and a reload restore beside the run. */
export function view() {
  const tool = document.querySelector('[name=tool]:checked').value;
  return { now: state.now, end, playing, origin, notice, speed: $('speed').value, tool, placement: placement() };
}

/* Shows the run that a line asks for, as `seen` if it was shown before. If the line is refused, the run stays. */
export function begin(line, seen = {}) {
  dismiss();
  if (!order(line)) return false;
  link = remember();
  order('to ' + (seen.now ?? state.now));
  [origin, notice, wanted] = [seen.origin ?? null, state.notice || (seen.notice ?? ''), null];
  target = state.now;
  end = Math.max(target, seen.end ?? state.end);
  look();
  showAnew();
  return true;
}
/* Begins another run in a new entry of the browser's history, so that Back returns to this one. */
export function replace(line, origin) {
  keepView(view());
  if (!begin(line, { origin })) return false;
  pushEntry(link);
  // A duplicate of the tab gets only what is stored already.
  keepView(view());
  return true;
}
/* What lies ahead, played to its end once, and back again. */
function look() {
  ahead = null;
  const now = state.now;
  if (end <= now || state.broken || !order('to ' + end)) return;
  end = state.now;
  ahead = tell('past 0 ' + end);
  order('to ' + now);
}
function moved() {
  end = Math.max(end, state.now);
  if (state.now >= end) ahead = null;
  show();
}
export function go(ticks) {
  if (ticks < state.now && !ahead) ahead = tell('past 0 ' + state.now);
  target = Math.max(0, Math.min(ticks, TICKS_MAX));
  if (!order('to ' + Math.floor(target))) run(false);
  moved();
}
export function seek(ticks) {
  run(false);
  wanted = ticks;
}
/* What is done now takes the place of all that was to come. If that was known, Back returns to it. */
export function act(deed) {
  dismiss();
  const former = view(), isReplacing = state.later > 0 || state.now < end;
  if (!order('do ' + deed)) {
    show();
    return revealNotice();
  }
  target = end = state.now;
  link = remember();
  if (isReplacing) {
    keepView(former);
    pushEntry(link);
  } else replaceEntry(link);
  [ahead, origin, notice] = [null, null, ''];
  keepView(view());
  show();
}
export function next() {
  run(false);
  order('step');
  target = state.now;
  moved();
}
export function back() {
  run(false);
  const before = state.news.map(([at]) => at).filter((at) => at < state.now - 1).pop();
  go(before ?? Math.max(0, state.now - 500));
}
export function run(is) {
  playing = is;
  $('sign').setAttribute('d', is ? 'M3 2h4v12H3zM9 2h4v12H9z' : 'M4 1v14l10-7z');
  set($('play'), 'aria-label', is ? 'Pause' : 'Play');
}
export function frame(now) {
  requestAnimationFrame(frame);
  const passed = Math.min(now - last, 100);
  last = now;
  if (wanted !== null) { const there = wanted; wanted = null; go(there); }
  if (playing && (state.broken || state.now >= (state.film ? state.end : TICKS_MAX))) run(false);
  if (playing) go(target + passed * Number($('speed').value));
}
