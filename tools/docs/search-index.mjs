/** What the search of the manual loads: the text of the pages for users, and how much each page counts. */
import { SEARCH_TITLES } from './search-titles.mjs';
import { isInternal } from './sidebar.mjs';

/**
 * @import { Section } from './markdown.mjs'
 * @import { Group } from './sidebar.mjs'
 */

/** The first that fits a file counts. Tasks and feature pages count 1. @type {readonly (readonly [RegExp, number])[]} */
const WEIGHTS = [
  [/^(changelog|contents)\.|^reference\/(benchmarks|conformance)\./, 0.45],
  [/^index\.|^reference\//, 0.65],
];

/**
 * @param {readonly { file: string, title: string, sections: readonly Section[] }[]} pages
 * @param {readonly Group[]} sidebar
 * @param {string} base
 */
export function searchIndexOf(pages, sidebar, base) {
  const summaries = new Map(sidebar.flatMap(({ entries }) => entries.map(({ url, text, summary }) => [url, `${text}${summary}`])));
  return pages
    .filter(({ file }) => !isInternal(file))
    .map(({ file, title, sections }) => {
      const url = `${base}${file}`;
      const weight = WEIGHTS.find(([files]) => files.test(file))?.[1] ?? 1;
      const aliases = SEARCH_TITLES[file.replace(/\.html$/, '')]?.split(', ') ?? [];
      return { url, title, aliases, summary: summaries.get(url) ?? '', weight, sections };
    });
}
