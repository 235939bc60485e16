/* Which of the pages is shown, and the beginning. */
import { $, set, write } from 'dom';
import { load } from 'door';
import { arrive, keepView, replaceEntry } from 'entries';
import { offerSituations, wireButtons, wireTraces } from 'hands';
import { wireKeys } from 'keys';
import { measure, wirePast } from 'past';
import { drawRings, restorePlacement, wireRings } from 'rings';
import { revealNotice, show } from 'show';
import { begin, frame, link, run, state, view } from 'time';

const RINGS = 'rings';
/* The end of a link that names the moment 0, also after a mail program has escaped it. */
const AT_START = /(@|%40)0((!|%21)[0-9a-f]+)?(\W|%[0-9a-f]{2})*$/i;

/* Opens a link, as it was `seen` or else anew. A new one that names a moment waits there. Returns whether it is open. */
function follow(hash, seen) {
  const isOpened = begin('open ' + hash, seen ?? {});
  const hasMoment = state.now > 0 || AT_START.test(hash);
  run(isOpened && (seen?.playing ?? (!hasMoment && !matchMedia('(prefers-reduced-motion: reduce)').matches)));
  return isOpened;
}

/* Shows an entry of the browser's history. */
function turn(entry) {
  const hash = location.hash.slice(1), isRings = hash === RINGS;
  $('tales').close();
  $('group').hidden = isRings;
  $('rings').hidden = !isRings;
  write(document.querySelector('h1'), isRings ? 'Consistent hashing' : 'Break this group');
  for (const [id, is] of [['to-rings', isRings], ['to-group', !isRings]]) set($(id), 'aria-current', is && 'page');
  // A new entry without a link, such as that of the other page, keeps the run as it is.
  const asked = entry.link ?? (isRings ? '' : hash);
  const kept = asked && follow(asked, entry.view) ? asked : link;
  replaceEntry(kept, isRings ? RINGS : kept);
  if (isRings) {
    run(false);
    return drawRings();
  }
  redraw();
  revealNotice();
}

/* Back leaves these as they are, because they do not belong to a run. */
function restoreChoices({ speed, tool, placement }) {
  $('speed').value = speed;
  document.querySelector(`[name=tool][value=${tool}]`).checked = true;
  restorePlacement(placement);
}

function redraw() {
  if ($('group').hidden) return;
  measure();
  show();
}

function start() {
  offerSituations(); wireButtons(); wireTraces(); wirePast(); wireKeys(); wireRings();
  const entry = arrive();
  follow('');
  if (entry.view) restoreChoices(entry.view);
  turn(entry);
  addEventListener('popstate', () => {
    keepView(view());
    // The other page shows no run, so arriving there must not change it unseen.
    const entry = arrive();
    turn(location.hash === '#' + RINGS ? {} : entry);
  });
  // A phone may discard a hidden tab without another event.
  for (const name of ['pagehide', 'visibilitychange']) addEventListener(name, () => keepView(view()));
  addEventListener('resize', redraw);
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
  requestAnimationFrame(frame);
  document.body.dataset.ready = 'yes';
}

load().then(start).catch((error) => { $('about').textContent = 'This browser cannot run the page: ' + error.message; });
