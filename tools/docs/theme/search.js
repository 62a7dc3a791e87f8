/** The search dialog. It loads the text of the pages for users when it is first used. */

/**
 * @typedef {{ anchor: string, heading: string, text: string }} Section
 * @typedef {Section & { url: string, title: string, lower: { heading: string, title: string, text: string } }} Entry
 */

const RESULTS_MAX = 30;
const EXCERPT = { before: 40, length: 170 };

const dialog = /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));
const input = /** @type {HTMLInputElement} */ (dialog.querySelector('input'));
const list = /** @type {HTMLOListElement} */ (dialog.querySelector('ol'));
const status = /** @type {HTMLParagraphElement} */ (dialog.querySelector('p'));

/** @type {Promise<Entry[]> | undefined} */
let loading;

async function load() {
  const reply = await fetch(dialog.dataset.index ?? '');
  if (!reply.ok) throw new Error(`the server answered ${reply.status}`);
  /** @type {{ url: string, title: string, sections: Section[] }[]} */
  const pages = await reply.json();
  return pages.flatMap(({ url, title, sections }) =>
    sections.map((section) => {
      const lower = { heading: section.heading.toLowerCase(), title: title.toLowerCase(), text: section.text.toLowerCase() };
      return { ...section, url, title, lower };
    }),
  );
}

/**
 * Zero unless every word occurs. Headings count most. Pages of details count a little less, and figures come last.
 * @param {Entry} entry
 * @param {readonly string[]} words
 */
function scoreOf({ lower: { heading, title, text }, url }, words) {
  const scores = words.map((word) => (heading.includes(word) ? 10 : 0) + (title.includes(word) ? 4 : 0) + (text.includes(word) ? 1 : 0));
  if (scores.includes(0)) return 0;
  const phrase = words.join(' ');
  // The heading of a table row ends with its section.
  const name = heading.replace(/ \(.*\)$/, '');
  const bonus = (name.includes(phrase) ? (10 * phrase.length) / name.length : 0) + (text.includes(phrase) ? 2 : 0);
  const weight = url.includes('/performance.') ? 0.25 : /\/reference\/(details\/|older-releases\.)/.test(url) ? 0.8 : 1;
  return scores.reduce((sum, score) => sum + score, bonus) * weight;
}

/** @param {string} tag @param {string} text @param {readonly string[]} words These are marked. */
function marked(tag, text, words) {
  const element = document.createElement(tag);
  const pattern = new RegExp(`(${words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')).join('|')})`, 'i');
  for (const [index, part] of text.split(pattern).entries())
    element.append(index % 2 === 0 ? part : Object.assign(document.createElement('mark'), { textContent: part }));
  return element;
}

/** @param {Entry} entry @param {readonly string[]} words */
function itemOf({ url, anchor, title, heading, text, lower }, words) {
  const found = [words.join(' '), ...words].map((word) => lower.text.indexOf(word)).find((at) => at >= 0) ?? 0;
  const from = found <= EXCERPT.before ? 0 : text.lastIndexOf(' ', found - EXCERPT.before) + 1;
  const excerpt = `${from > 0 ? '… ' : ''}${text.slice(from, from + EXCERPT.length)}${text.length > from + EXCERPT.length ? ' …' : ''}`;
  const link = Object.assign(document.createElement('a'), { href: `${url}#${anchor}` });
  link.append(marked('b', heading === title ? title : `${title} › ${heading}`, words), marked('span', excerpt, words));
  const item = document.createElement('li');
  item.append(link);
  return item;
}

async function search() {
  try {
    const entries = await (loading ??= load());
    const words = input.value.toLowerCase().split(/\s+/).filter(Boolean);
    const scored = words.length === 0 ? [] : entries.map((entry) => ({ entry, score: scoreOf(entry, words) }));
    const found = scored.filter(({ score }) => score > 0).sort((a, b) => b.score - a.score);
    list.replaceChildren(...found.slice(0, RESULTS_MAX).map(({ entry }) => itemOf(entry, words)));
    status.textContent = words.length > 0 && found.length === 0 ? 'No section has all of these words.' : '';
  } catch (error) {
    loading = undefined;
    status.textContent = `Could not load the search index: ${error instanceof Error ? error.message : String(error)}. Reload the page.`;
  }
}

function open() {
  dialog.showModal();
  input.select();
  void search();
}

document.querySelector('.find')?.addEventListener('click', open);
document.addEventListener('keydown', (event) => {
  if (dialog.open || !(event.key === '/' || (event.key === 'k' && (event.ctrlKey || event.metaKey)))) return;
  event.preventDefault();
  open();
});
input.addEventListener('input', () => void search());
// A result may be on this page, and a click on the dialog itself is one beside its content.
dialog.addEventListener('click', ({ target }) => {
  if (target === dialog || (target instanceof Element && target.closest('a') !== null)) dialog.close();
});
dialog.addEventListener('keydown', (event) => {
  const stops = [input, ...list.querySelectorAll('a')];
  const at = stops.findIndex((stop) => stop === document.activeElement);
  if (event.key === 'Enter' && at === 0) stops[1]?.click();
  else if (event.key === 'ArrowDown' || event.key === 'ArrowUp') stops[at + (event.key === 'ArrowDown' ? 1 : -1)]?.focus();
  else return;
  event.preventDefault();
});
