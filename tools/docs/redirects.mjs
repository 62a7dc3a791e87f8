/** Leads old addresses to today's pages. The browser does that, because a server never sees the anchor. */
import { escaped } from './markdown.mjs';

/** @typedef {Record<string, string>} Redirects URLs by old anchor. The empty anchor stands for the whole page. */

/**
 * @param {Readonly<Record<string, string>>} moved As in `moved.mjs`.
 * @param {string} base
 * @returns {Map<string, Redirects>} By the file of the old page.
 */
export function redirectsByFile(moved, base) {
  /** @type {Map<string, Redirects>} */
  const files = new Map();
  for (const [from, to] of Object.entries(moved)) {
    const [page, anchor = ''] = from.split('#');
    const file = `${page}.html`;
    files.set(file, { ...files.get(file), [anchor]: `${base}${to.replace(/(#|$)/, '.html$1')}` });
  }
  return files;
}

/** @param {Redirects} redirects @param {string} script The URL of `theme/redirect.js`. */
export const redirectScript = (redirects, script) =>
  `<script src="${script}" data-redirects="${escaped(JSON.stringify(redirects))}"></script>`;

/** @param {string} file @param {Redirects} redirects @param {string} script */
export function redirectPage(file, redirects, script) {
  const url = redirects[''];
  if (url === undefined) throw new Error(`tools/docs/moved.mjs has anchors of the missing page "${file}". Add a line for the page itself`);
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<title>Moved · Incus manual</title>
${redirectScript(redirects, script)}
<noscript><meta http-equiv="refresh" content="0; url=${url}"></noscript>
</head>
<body><a href="${url}">This page has moved.</a></body>
</html>
`;
}
