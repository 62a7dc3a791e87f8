import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { writeManual } from './manual.mjs';
import { SEARCH_TITLES } from './search-titles.mjs';
import { find, indexOf } from './theme/ranking.js';

const ROOT = join(import.meta.dirname, '../..');
const work = mkdtempSync(join(tmpdir(), 'incus-ts-manual-'));
afterAll(() => rmSync(work, { recursive: true }));

const all = (text: string, pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, found]) => found ?? '');

/** Where a browser ends up: runs the redirect script of the page at `address`, if it has one. */
function follow(out: string, base: string, address: string): string {
  const read = (url: string): string => readFileSync(join(out, url.slice(base.length)), 'utf8');
  const [page = '', hash = ''] = address.split(/(?=#)/);
  const [, script, data = ''] = /<script src="([^"]*)" data-redirects="([^"]*)"/.exec(read(page)) ?? [];
  if (script === undefined) return address;
  let reached = address;
  runInNewContext(read(script), {
    document: { currentScript: { dataset: { redirects: data.replaceAll('&#34;', '"') } } },
    location: { hash, replace: (url: string) => (reached = url) },
  });
  // A browser runs the script again on each page that it loads.
  return reached.split('#')[0] === page ? reached : follow(out, base, reached);
}

describe('a small manual', () => {
  const SOURCES = {
    'README.md': '# Home\n\n![A "view"](docs/view.png)\n',
    'CHANGELOG.md': '# Changelog\n',
    'docs/contents.md':
      '# All pages\n\n## Start\n\n- [First steps](a.md): see [why](decisions/)\n- [etcd](etcd.md)\n\n## Internals\n\n- [Decisions](decisions/)\n',
    'docs/a.md': [
      '# First steps',
      '## `incus ls`, & more',
      'Give <remote>, [code](../libs/x.ts), [etcd](etcd.md#backups), [why](decisions/).',
      '## Keys',
      '## Keys',
      '| Key | Text |\n|---|---|\n| `limits.cpu` | Number of CPUs |',
      '```sh\necho "a # b" # why\n```',
    ].join('\n\n'),
    'docs/etcd.md': '# The log in etcd\n',
    'docs/decisions/0001-a.md': '# 1. Reason\n',
    'docs/view.png': 'picture',
  };
  const out = join(work, 'small-site');
  const read = (name: string): string => readFileSync(join(out, name), 'utf8');

  beforeAll(() => {
    for (const [name, text] of Object.entries(SOURCES)) {
      mkdirSync(dirname(join(work, name)), { recursive: true });
      writeFileSync(join(work, name), text);
    }
    writeManual({ root: work, out, base: '/m/' }, { old: 'a#keys', 'old#settings': 'a#keys-1', 'a#log': 'etcd' });
  });

  test('headings get the anchors of GitHub, and keys their own', () => {
    const anchors = ['first-steps', 'incus-ls--more', 'keys', 'keys-1', 'keys-1:limits.cpu'];
    expect(all(read('a.html'), /<(?:h\d|tr) id="([^"]*)"/g)).toEqual(anchors);
  });

  test('links lead to pages below the base; links to sources and HTML tags become text', () => {
    expect(read('a.html')).toContain(
      'Give &#60;remote&#62;, code, <a href="/m/etcd.html#backups">etcd</a>, <a href="/m/decisions/index.html">why</a>.',
    );
    expect(read('decisions/index.html')).toContain('<a href="/m/decisions/0001-a.html">1. Reason</a>');
  });

  test('only the comment of a shell command is dimmed', () => {
    expect(all(read('a.html'), /<span class="comment">(.*?)</g)).toEqual(['# why']);
  });

  test('the side bar has the list of all pages, and marks the page', () => {
    expect(read('a.html')).toContain('<a href="/m/a.html" aria-current="page">First steps</a></li><li><a href="/m/etcd.html">etcd</a>');
  });

  test('pages for developers have their own side bar, and are not in the search', () => {
    const groups = (name: string): string[] => all(all(read(name), /<nav class="pages"(.*?)<\/nav>/g).join(), /<p>(.*?)</g);
    expect([groups('a.html'), groups('decisions/0001-a.html')]).toEqual([['Start'], ['Internals']]);
    const [index = ''] = all(read('a.html'), /data-index="\/m\/([^"]*)"/g);
    expect(read(index)).not.toContain('/m/decisions/');
  });

  test.each([
    ['old.html', 'a.html#keys'],
    ['old.html#first-steps', 'a.html#first-steps'],
    ['old.html#settings', 'a.html#keys-1'],
    ['old.html#settings:limits.cpu', 'a.html#keys-1:limits.cpu'],
    ['a.html#log', 'etcd.html'],
    ['a.html#keys', 'a.html#keys'],
  ])('the address %s leads to %s', (from, to) => {
    expect(follow(out, '/m/', `/m/${from}`)).toBe(`/m/${to}`);
  });

  test('images are copied', () => {
    expect(all(read('index.html'), /<img src="\/m\/([^"]*)" alt="A /g).map(read)).toEqual(['picture']);
  });

  test('the search index has each key with its text', () => {
    const [index = ''] = all(read('a.html'), /data-index="\/m\/([^"]*)"/g);
    expect(read(index)).toContain('{"anchor":"keys-1:limits.cpu","heading":"limits.cpu (Keys)","text":"Number of CPUs"}');
  });

  test('a script imports its modules by their published names', () => {
    const [script = ''] = all(read('a.html'), /src="\/m\/(assets\/search-[^"]*)"/g);
    const imported = all(read(script), /^import .* from '(.*)'/gm);
    expect(imported).toHaveLength(2);
    expect(imported.filter((url) => !existsSync(join(out, url.replace(/^\/m\//, ''))))).toEqual([]);
  });

  test('the compressed copies equal their page', () => {
    const page = join(out, 'a.html');
    const copies = [brotliDecompressSync(readFileSync(`${page}.br`)), gunzipSync(readFileSync(`${page}.gz`))];
    expect(copies.map(String)).toEqual([read('a.html'), read('a.html')]);
  });
});

describe('the real manual', () => {
  const out = join(work, 'site');
  const pages = new Map<string, string>();
  /** Of the pages that have content, unlike those that only redirect. */
  const anchors = new Map<string, ReadonlySet<string>>();
  const filesBelow = (directory: string, ending: string): string[] =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith(ending));
  const hasContent = (address: string): boolean => {
    const [page = '', anchor = '_content'] = address.split('#');
    return anchors.get(page)?.has(anchor) === true;
  };

  beforeAll(() => {
    writeManual({ root: ROOT, out, base: '/' });
    for (const name of filesBelow(out, '.html')) pages.set(`/${name}`, readFileSync(join(out, name), 'utf8'));
    for (const [name, html] of pages) if (html.includes('<main')) anchors.set(name, new Set(all(html, / id="([^"]*)"/g)));
  });

  test('every link and anchor exists, and no page has an inline script or loads from a different host', () => {
    const problems = [...pages].flatMap(([name, html]) => {
      const dead = [...new Set(all(html, /(?:<a [^>]*href| src|<link [^>]*href)="(?!https:)([^"]*)"/g))].filter((link) =>
        link.includes('#') ? !hasContent(link.replace(/^#/, `${name}#`)) : !existsSync(join(out, link)),
      );
      return [...dead, ...all(html, /(<script(?![^>]* src="\/)|<[^>]* (?:on\w+=|src="[^/]))/g)].map((problem) => `${name}: ${problem}`);
    });
    expect(problems).toEqual([]);
  });

  test('every page is in one side bar once: add a line to docs/contents.md', () => {
    const sidebar = all(`${pages.get('/index.html')}${pages.get('/architecture.html')}`, /<nav class="pages"(.*?)<\/nav>/g).join();
    const wanted = [...anchors.keys()].filter((name) => !/^\/(index\.|contents\.|decisions\/\d)/.test(name));
    expect(all(sidebar, /href="([^"]*)"/g).toSorted()).toEqual(wanted.toSorted());
  });

  test('every released address leads to a page and its section: add a line to tools/docs/moved.mjs', () => {
    const addresses = all(readFileSync(join(import.meta.dirname, 'released-addresses.txt'), 'utf8'), /^(\w.*)$/gm).flatMap((line) => {
      const [page, ...sections] = line.split(' ');
      return [`/${page}.html`, ...sections.map((section) => `/${page}.html#${section}`)];
    });
    expect(addresses).toContain('/clusters/health.html#checks');
    expect(addresses.filter((address) => !hasContent(follow(out, '/', address)))).toEqual([]);
  });

  describe('the search', () => {
    let index: ReturnType<typeof indexOf> = [];
    beforeAll(() => {
      const [file = ''] = all(pages.get('/index.html') ?? '', /data-index="([^"]*)"/g);
      index = indexOf(JSON.parse(readFileSync(join(out, file), 'utf8')) as Parameters<typeof indexOf>[0]);
    });

    test.each([
      ["a different product's word", 'add node cluster', '/clusters/clusters.html'],
      ['other endings', 'scheduled backup', '/protection/backups.html'],
      ['no apostrophe', 'lets encrypt certificate', '/networks/route-certificates.html'],
      ['a word that no page has', 'live migration xyzzy', '/instances/live-migration.html'],
      ['a word that is half typed', 'replic', '/protection/replication.html'],
      ['a topic that is also a command', 'upgrade version', '/start/upgrading.html'],
      ['a row of a table of tasks', 'copy files container', '/start/first-server.html'],
      ['a topic in bold that begins a paragraph', 'delete old backups', '/protection/backups.html'],
      ['a rare word that is not the topic', 'clean unused images', '/instances/images-and-remotes.html'],
      ['a further title', 'anti affinity', '/clusters/placement.html'],
      ['a heading that other pages have too', 'firewall ports cluster', '/tasks/requirements.html'],
      ['a word that is also a synonym', 'startup order', '/instances/instance-settings.html'],
      ['a verb that other objects take too', 'rename server', '/clusters/clusters.html'],
      ['a pasted message', 'No root device could be found', '/start/troubleshooting.html'],
      ['a key', 'boot.autostart', '/reference/configuration.html'],
      ['a command', 'incus stack up', '/reference/commands.html'],
    ])('understands %s: "%s" finds %s first', (_kind, query, url) => {
      expect(find(index, query)[0]?.url).toBe(url);
    });

    test('further titles belong to pages that exist: edit tools/docs/search-titles.mjs', () => {
      expect(Object.keys(SEARCH_TITLES).filter((page) => !hasContent(`/${page}.html`))).toEqual([]);
    });

    test.each(['', 'how do I', 'xyzzy', '(['])('finds nothing for "%s"', (query) => {
      expect(find(index, query)).toEqual([]);
    });
  });

  test('the web console links to pages and sections that exist', () => {
    const sources = (directory: string, ending: string): string[] =>
      filesBelow(join(ROOT, directory), ending).map((name) => readFileSync(join(ROOT, directory, name), 'utf8'));
    // The network types name their own pages.
    const links = [...sources('apps/console/src', '.tsx'), ...sources('libs/drivers/src/network', '.type.ts')]
      .flatMap((source) => all(source, /(?:manual=|manual: |ManualLink page=)(\{.*?\}|\S+)/g))
      .flatMap((value) => all(value, /(?<!=== )['"]([\w/#-]+)['"]/g));
    expect(links).toContain('networks/ovn');
    expect(links.filter((link) => !hasContent(`/${link.replace(/(#|$)/, '.html$1')}`))).toEqual([]);
  });
});
