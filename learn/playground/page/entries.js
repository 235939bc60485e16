/*
 * The entries of the browser's history, each with its run and its view.
 *
 * An entry holds the link of its run. The view changes in every frame, and a page cannot write to an
 * entry that Back has already left. So views are kept in the tab's storage, by the id of their entry.
 */

/**
 * What the page shows beyond the link of a run.
 * @typedef {object} View
 * @property {number} now The moment, in ticks.
 * @property {number} end Up to where the run is known, in ticks.
 * @property {boolean} playing
 * @property {number | 'varied' | null} origin The number of a scenario, or that a menu has varied the run.
 * @property {string} notice
 * @property {string} speed
 * @property {string} tool
 * @property {{ there: string, before: string, points: string }} placement
 */

const newId = () => 'playground ' + Math.random();
/* The entry that is shown. */
let id = '';

/**
 * Some browsers refuse the history or the storage, above all for files. The page works without them.
 * @template T
 * @param {() => T} use
 * @returns {T | undefined}
 */
function attempt(use) {
  try { return use(); } catch { return undefined; }
}

/**
 * Turns to the browser's current entry.
 * @returns {{ link?: string, view?: View | null }} What it holds. A new entry holds nothing.
 */
export function arrive() {
  id = history.state?.id ?? newId();
  // The entries of release 9 hold a string, which has no id.
  return { link: history.state?.id && history.state.link, view: attempt(() => JSON.parse(sessionStorage.getItem(id))) };
}

/**
 * Stores the view of the entry that is shown.
 * @param {View} view
 */
export function keepView(view) {
  attempt(() => sessionStorage.setItem(id, JSON.stringify(view)));
}

/**
 * Puts a run into the current entry.
 * @param {string} link
 * @param {string} [hash] What follows the # in the address.
 */
export function replaceEntry(link, hash = link) {
  attempt(() => history.replaceState({ id, link }, '', '#' + hash));
}

/**
 * Puts a run into a new entry, so that Back returns to the current one.
 * @param {string} link
 */
export function pushEntry(link) {
  id = newId();
  attempt(() => history.pushState({ id, link }, '', '#' + link));
}
