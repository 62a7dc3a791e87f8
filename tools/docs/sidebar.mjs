/**
 * @typedef {{ text: string, url: string }} Entry
 * @typedef {{ title: string, entries: Entry[] }} Group
 */

/**
 * The README's tables that begin with "For …" list the pages. Each table is a group.
 * @param {string} readme
 * @param {(href: string) => string | undefined} urlOf
 * @param {ReadonlyMap<string, string>} titles Of the pages, by URL.
 * @returns {Group[]}
 */
export function sidebarOf(readme, urlOf, titles) {
  /** @param {string} table */
  const entriesOf = (table) =>
    Array.from(table.matchAll(/\[([^\]]+)\]\(([^)]+)\)/g)).flatMap(([, text = '', href = '']) => {
      const url = urlOf(href) ?? '';
      const title = titles.get(url);
      return title === undefined ? [] : [{ text: capitalized(text, title), url }];
    });
  return Array.from(readme.matchAll(/^\| (For [^|]+) \|.*\n((?:\|.*\n)+)/gm), ([, title = '', table = '']) => ({
    title,
    entries: entriesOf(table),
  }));
}

/**
 * A name such as "etcd" stays as the page's title has it.
 * @param {string} text
 * @param {string} title
 */
const capitalized = (text, title) => (!text.includes(' ') && title.includes(text) ? text : text.charAt(0).toUpperCase() + text.slice(1));
