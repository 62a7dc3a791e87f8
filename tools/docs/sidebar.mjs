/**
 * @typedef {{ text: string, url: string }} Entry
 * @typedef {{ title: string, entries: Entry[] }} Group
 */

/**
 * Each section of `docs/contents.md` is a group, and the link that begins an item of its list is an entry.
 * @param {string} contents
 * @param {(href: string) => string | undefined} urlOf
 * @returns {Group[]}
 */
export function sidebarOf(contents, urlOf) {
  const [, ...sections] = contents.split(/^## /m);
  return sections.map((section) => ({
    title: section.slice(0, section.indexOf('\n')),
    entries: Array.from(section.matchAll(/^- \[([^\]]+)\]\(([^)]+)\)/gm), ([, text = '', href = '']) => {
      const url = urlOf(href);
      if (url === undefined) throw new Error(`docs/contents.md lists "${href}", which is not a page of the manual`);
      return { text, url };
    }),
  }));
}
