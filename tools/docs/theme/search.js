/** The search dialog. It loads the text of the pages for users when it is first used. */
import { find, indexOf } from './ranking.js';
import { stemsOf } from './words.js';

/** @import { Hit, IndexedPage } from './ranking.js' */

const RESULTS_MAX = 30;
const EXCERPT = { before: 40, length: 170 };

const dialog = /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));
const input = /** @type {HTMLInputElement} */ (dialog.querySelector('input'));
const list = /** @type {HTMLOListElement} */ (dialog.querySelector('ol'));
const status = /** @type {HTMLParagraphElement} */ (dialog.querySelector('p'));

/** @type {Promise<IndexedPage[]> | undefined} */
let loading;

async function load() {
  const reply = await fetch(dialog.dataset.index ?? '');
  if (!reply.ok) throw new Error(`the server answered ${reply.status}`);
  return indexOf(await reply.json());
}

/** @param {string} tag @param {string} text @param {readonly string[]} words Stems. Words that begin with one are marked. */
function marked(tag, text, words) {
  const element = document.createElement(tag);
  const pattern = new RegExp(`((?<![a-z])(?:${words.join('|')})[a-z]*)`, 'i');
  for (const [index, part] of text.split(pattern).entries())
    element.append(index % 2 === 0 ? part : Object.assign(document.createElement('mark'), { textContent: part }));
  return element;
}

/** @param {Hit} hit @param {readonly string[]} words */
function itemOf({ url, anchor, title, heading, text }, words) {
  const lower = text.toLowerCase();
  const found = [words.join(' '), ...words].map((word) => lower.indexOf(word)).find((at) => at >= 0) ?? 0;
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
    const found = find(await (loading ??= load()), input.value);
    const words = stemsOf(input.value);
    list.replaceChildren(...found.slice(0, RESULTS_MAX).map((hit) => itemOf(hit, words)));
    status.textContent = words.length > 0 && found.length === 0 ? 'No section has any of these words.' : '';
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
