/* Which of the pages is shown, and the beginning. */
import { $, set, write } from 'dom';
import { load } from 'door';
import { offerSituations, wireButtons, wireTraces } from 'hands';
import { wireKeys } from 'keys';
import { measure, wirePast } from 'past';
import { drawRings, wireRings } from 'rings';
import { revealNotice, show } from 'show';
import { address, begin, frame, link, run, state } from 'time';

const RINGS = 'rings';
/* The end of a link that names the moment 0, also after a mail program has escaped it. */
const AT_START = /(@|%40)0((!|%21)[0-9a-f]+)?(\W|%[0-9a-f]{2})*$/i;

/* Opens a link. One that names a moment waits there. */
function follow(hash) {
  const isOpened = begin('open ' + hash);
  const hasMoment = state.now > 0 || AT_START.test(hash);
  run(isOpened && !hasMoment && !matchMedia('(prefers-reduced-motion: reduce)').matches);
  if (!isOpened) address();
}

function turn() {
  const hash = location.hash.slice(1), isRings = hash === RINGS;
  $('group').hidden = isRings;
  $('rings').hidden = !isRings;
  write(document.querySelector('h1'), isRings ? 'Consistent hashing' : 'Break this group');
  for (const [id, is] of [['to-rings', isRings], ['to-group', !isRings]]) set($(id), 'aria-current', is && 'page');
  if (isRings) {
    run(false);
    address(RINGS);
    return drawRings();
  }
  // A visitor who comes back from the other page finds the group as it was.
  if (hash && hash !== link) follow(hash);
  else address();
  redraw();
  revealNotice();
}

function redraw() {
  if ($('group').hidden) return;
  measure();
  show();
}

function start() {
  offerSituations(); wireButtons(); wireTraces(); wirePast(); wireKeys(); wireRings();
  // After a reload of the other page, the run is in the history's state.
  const isKept = location.hash === '#' + RINGS && history.state;
  follow(isKept ? history.state : '');
  turn();
  addEventListener('hashchange', turn);
  addEventListener('resize', redraw);
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
  requestAnimationFrame(frame);
  document.body.dataset.ready = 'yes';
}

load().then(start).catch((error) => { $('about').textContent = 'This browser cannot run the page: ' + error.message; });
