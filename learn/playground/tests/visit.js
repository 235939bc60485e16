/* A visitor's first minutes, told by the page itself. The gate `playground` appends this to the page, opens it and reads the title. */

/* The visit turns the clock: how often a headless browser paints is its own affair. */
const until = (what, words) => {
  for (const late = state.now + 20000; state.now < late; go(state.now + 50)) if (what()) return;
  throw new Error('never: ' + words);
};
/* Clicks what lies on top there, as a finger would. So something that hides a button is found. */
const press = (element) => {
  element.scrollIntoView({ block: 'center' });
  const box = element.getBoundingClientRect();
  const above = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
  if (!element.contains(above)) throw new Error('something hides ' + (element.getAttribute('aria-label') || element.id));
  above.dispatchEvent(new MouseEvent('click', { bubbles: true }));
};
const leader = () => document.querySelector('.node.leads');
const number = (node) => node.querySelector('.name').textContent;
const check = (is, words) => { if (!is) throw new Error(words); };

const visit = () => {
  run(false);
  go(500);
  const old = leader(), first = number(old);
  press(old);
  until(() => old.classList.contains('off'), 'the leader is off');
  until(leader, 'another leader');
  const second = number(leader());
  check(second !== first, 'the same leader');

  press($('write'));
  until(() => document.querySelector('#wishes .committed'), 'a write is committed');
  const seen = JSON.stringify(state), late = state.now;

  go(400);
  check(number(leader()) === first && !document.querySelector('#wishes .committed'), 'the past is another one');
  go(late);
  check(JSON.stringify(state) === seen, 'the same time, and not the same state');

  press(old);
  until(() => old.classList.contains('follows'), 'the old leader follows');
  const wide = document.documentElement.scrollWidth;
  check(wide <= innerWidth, `the page is ${wide} wide and the window ${innerWidth}`);

  situations.forEach(([name], i) => { watch(i); check(state.story.includes('~'), name + ' has no story'); });
  open('5.1~500w@2000');
  const story = tell('told');
  check(story.includes('expect sound'), 'no story');
  open('t' + encodeURIComponent(story));
  check(state.film && !tell('to ' + state.end).broken, 'the story goes another way');
  const versions = ['5.7', 'p5.7'].map((link) => tell('open ' + link).version);
  return `PASSED ${versions.join(' ')} node ${second} followed node ${first}`;
};
const ready = setInterval(() => {
  if (!document.body.dataset.ready) return;
  clearInterval(ready);
  try { document.title = visit(); } catch (error) { document.title = 'FAILED ' + error.message; }
}, 20);
