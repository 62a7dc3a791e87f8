/** The HTML around a page: header, side bar, table of contents and search dialog. */
import { escaped } from './markdown.mjs';
import { redirectScript } from './redirects.mjs';
import { groupsBeside } from './sidebar.mjs';

/**
 * @import { Heading } from './markdown.mjs'
 * @import { Redirects } from './redirects.mjs'
 * @import { Group } from './sidebar.mjs'
 * @typedef {{ file: string, title: string, html: string, headings: readonly Heading[] }} Page
 * @typedef {object} Site
 * @property {string} base
 * @property {string | undefined} consoleUrl
 * @property {readonly Group[]} sidebar
 * @property {ReadonlyMap<string, Redirects>} redirects By file.
 * @property {{ style: string, scripts: readonly string[], redirect: string, icon: string, index: string }} assets Their URLs.
 */

/** @param {Page} page @param {Site} site */
export const layOut = ({ file, title, html, headings }, { base, consoleUrl, sidebar, redirects, assets }) => `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escaped(title)} · Incus manual</title>
<link rel="icon" href="${assets.icon}">
<link rel="stylesheet" href="${assets.style}">
${assets.scripts.map((url) => `<script type="module" blocking="render" src="${url}"></script>`).join('\n')}
${redirects.has(file) ? redirectScript(redirects.get(file) ?? {}, assets.redirect) : ''}
</head>
<body>
<a class="skip" href="#_content">Skip to the content</a>
<header>
<button class="menu" aria-label="Pages" aria-expanded="false" aria-controls="_pages"></button>
<a class="name" href="${base}"><img src="${assets.icon}" alt="">Incus <span>manual</span></a>
<button class="find">Search <kbd aria-hidden="true">/</kbd></button>
${consoleUrl === undefined ? '' : `<a class="console" href="${consoleUrl}">Console</a>`}
</header>
<div class="columns">
<nav class="pages" id="_pages" aria-label="Pages">${sidebarBeside(file, sidebar, base)}</nav>
<main id="_content">
${html}</main>
${contentsOf(headings)}
</div>
<dialog aria-label="Search" data-index="${assets.index}">
<form method="dialog">
<input type="search" aria-label="Search the manual" placeholder="Search the manual" autocomplete="off" spellcheck="false">
<button>Close</button>
</form>
<p role="status"></p>
<ol></ol>
</dialog>
</body>
</html>
`;

/** @param {string} file @param {readonly Group[]} groups @param {string} base */
const sidebarBeside = (file, groups, base) =>
  groupsBeside(groups, file, base)
    .map((group) => groupOf(group, `${base}${file}`))
    .join('');

/** @param {Group} group @param {string} current The URL of the page. */
function groupOf({ title, entries }, current) {
  const links = entries.map(({ text, url }) => `<a href="${url}"${url === current ? ' aria-current="page"' : ''}>${escaped(text)}</a>`);
  return `<p>${escaped(title)}</p><ul>${links.map((link) => `<li>${link}</li>`).join('')}</ul>`;
}

/** @param {readonly Heading[]} headings */
function contentsOf(headings) {
  const items = headings
    .filter(({ depth }) => depth === 2 || depth === 3)
    .map(({ anchor, heading, depth }) => `<li class="depth-${depth}"><a href="#${anchor}">${escaped(heading)}</a></li>`);
  return items.length < 2 ? '' : `<nav class="contents" aria-label="On this page"><p>On this page</p><ul>${items.join('')}</ul></nav>`;
}
