/**
 * @typedef {{ text: string, url: string, summary: string }} Entry
 * @typedef {{ title: string, entries: Entry[] }} Group
 */

/** Pages for developers. The search and the side bar of the other pages leave them out. @param {string} file Below the site's base. */
export const isInternal = (file) => /^(architecture\.|decisions\/|internals\/)/.test(file);

/**
 * The groups beside a page: those for developers beside their pages, and those for users beside all others.
 * @param {readonly Group[]} groups
 * @param {string} file
 * @param {string} base
 */
export const groupsBeside = (groups, file, base) =>
  groups.filter(({ entries }) => entries.every(({ url }) => isInternal(url.slice(base.length))) === isInternal(file));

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
    entries: Array.from(section.matchAll(/^- \[([^\]]+)\]\(([^)]+)\)(.*)/gm), ([, text = '', href = '', summary = '']) => {
      const url = urlOf(href);
      if (url === undefined) throw new Error(`docs/contents.md lists "${href}", which is not a page of the manual`);
      return { text, url, summary };
    }),
  }));
}
