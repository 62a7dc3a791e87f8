/** Turns the README, the changelog and `docs/` into static pages. They need no inline script and nothing from other hosts. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { layOut } from './layout.mjs';
import { renderPage } from './markdown.mjs';
import { MOVED } from './moved.mjs';
import { Output } from './output.mjs';
import { redirectPage, redirectsByFile } from './redirects.mjs';
import { searchIndexOf } from './search-index.mjs';
import { sidebarOf } from './sidebar.mjs';

export const DAEMON_BASE = '/documentation/';
const FONT_PACKAGE = join(import.meta.dirname, '../../node_modules/@fontsource-variable/inter');
/** The pages at the top of the repository, and their files. @type {Record<string, string>} */
const TOP_PAGES = { 'README.md': 'index.html', 'CHANGELOG.md': 'changelog.html' };
const CONTENTS = 'docs/contents.md';
const DECISIONS = 'docs/decisions/index.md';
/** Files that are published as they are when a page links to them. */
const DOWNLOAD = /^docs\/.*\.json$/;

/**
 * @param {{ root: string, out: string, base: string }} place `root` has the README; `base` is the path of the site, with both slashes.
 * @param {typeof MOVED} moved
 */
export function writeManual({ root, out, base }, moved = MOVED) {
  const output = new Output(out, base);
  const sources = sourcesBelow(root);
  /** Keeps its name, which programs rely on. @param {string} path @returns Its URL. */
  const copy = (path) => {
    const file = posix.relative('docs', path);
    output.write(file, readFileSync(join(root, path)));
    return `${base}${file}`;
  };
  /** @param {string} from The Markdown file that has the link. */
  const linksOf = (from) => ({
    /** @param {string} href */
    page: (href) => {
      if (/^([a-z]+:|#)/.test(href)) return href;
      const [file = '', anchor] = href.split('#');
      const path = posix.join(posix.dirname(from), file);
      if (DOWNLOAD.test(path)) return copy(path);
      const target = [path, posix.join(path, 'index.md')].find((candidate) => sources.has(candidate));
      return target && `${base}${fileOf(target)}${anchor === undefined ? '' : `#${anchor}`}`;
    },
    /** @param {string} href */
    image: (href) => output.asset(posix.basename(href), readFileSync(join(root, posix.dirname(from), href))),
  });
  const pages = Array.from(sources, ([path, text]) => ({ file: fileOf(path), ...renderPage(text, linksOf(path)) }));
  const sidebar = sidebarOf(readFileSync(join(root, CONTENTS), 'utf8'), linksOf(CONTENTS).page);
  const site = {
    base,
    consoleUrl: base === DAEMON_BASE ? '/ui/' : undefined,
    sidebar,
    redirects: redirectsByFile(moved, base),
    assets: { ...writeTheme(output), index: output.asset('search.json', JSON.stringify(searchIndexOf(pages, sidebar, base))) },
  };
  for (const page of pages) output.write(page.file, layOut(page, site));
  for (const [file, redirects] of site.redirects)
    if (!pages.some((page) => page.file === file)) output.write(file, redirectPage(file, redirects, site.assets.redirect));
}

/** @param {string} path Of a Markdown file, below the top of the repository. */
const fileOf = (path) => TOP_PAGES[path] ?? path.replace(/^docs\/(.*)\.md$/, '$1.html');

/**
 * @param {string} root
 * @returns {Map<string, string>} The Markdown of each page by its path, including a list of the decisions.
 */
function sourcesBelow(root) {
  const names = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.md'));
  const paths = [...Object.keys(TOP_PAGES), ...names.toSorted().map((name) => `docs/${name}`)];
  const sources = new Map(paths.map((path) => [path, readFileSync(join(root, path), 'utf8')]));
  const decisions = [...sources].filter(([path]) => posix.dirname(path) === posix.dirname(DECISIONS));
  const list = decisions.map(([path, text]) => `- [${/^# (.+)$/m.exec(text)?.[1] ?? path}](${posix.basename(path)})`);
  return sources.set(DECISIONS, `# Decisions\n\n${list.join('\n')}\n`);
}

/** @param {Output} output */
function writeTheme(output) {
  /** @param {string} name */
  const own = (name) => readFileSync(join(import.meta.dirname, 'theme', name), 'utf8');
  /** @param {string} name */
  const ofFont = (name) => readFileSync(join(FONT_PACKAGE, name));
  /** Also writes the modules that it imports. @type {(name: string) => string} */
  const script = (name) =>
    output.asset(
      name,
      own(name).replace(/(?<=^import .* from ')\.\/([\w-]+\.js)/gm, (_, other) => script(other)),
    );
  const font = output.asset('inter.woff2', ofFont('files/inter-latin-wght-normal.woff2'));
  output.write('inter-licence.txt', ofFont('LICENSE'));
  return {
    style: output.asset('manual.css', own('manual.css').replace('inter.woff2', font)),
    scripts: ['page.js', 'search.js'].map(script),
    redirect: output.asset('redirect.js', own('redirect.js')),
    icon: output.asset('icon.svg', own('icon.svg')),
  };
}
