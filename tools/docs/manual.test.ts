import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { writeManual } from './manual.mjs';

const work = mkdtempSync(join(tmpdir(), 'incus-ts-manual-'));
afterAll(() => rmSync(work, { recursive: true }));

const all = (text: string, pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, found]) => found ?? '');

describe('a small manual', () => {
  const SOURCES = {
    'README.md':
      '# Home\n\n![A "view"](docs/view.png)\n\n| For users | |\n|---|---|\n| [first steps](docs/a.md), [etcd](docs/etcd.md) | |\n',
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
    writeManual({ root: work, out, base: '/m/' });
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

  test("the side bar has the README's table, and marks the page", () => {
    expect(read('a.html')).toContain('<a href="/m/a.html" aria-current="page">First steps</a></li><li><a href="/m/etcd.html">etcd</a>');
  });

  test('images are copied', () => {
    expect(all(read('index.html'), /<img src="\/m\/([^"]*)" alt="A /g).map(read)).toEqual(['picture']);
  });

  test('the search index has each key with its text', () => {
    const [index = ''] = all(read('a.html'), /data-index="\/m\/([^"]*)"/g);
    expect(read(index)).toContain('{"anchor":"keys-1:limits.cpu","heading":"limits.cpu (Keys)","text":"Number of CPUs"}');
  });

  test('the compressed copies equal their page', () => {
    const page = join(out, 'a.html');
    const copies = [brotliDecompressSync(readFileSync(`${page}.br`)), gunzipSync(readFileSync(`${page}.gz`))];
    expect(copies.map(String)).toEqual([read('a.html'), read('a.html')]);
  });
});

test('in the real manual, every link and anchor exists, and no page has an inline script or loads from a different host', () => {
  const out = join(work, 'site');
  writeManual({ root: join(import.meta.dirname, '../..'), out, base: '/' });
  const names = readdirSync(out, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.html'));
  const pages = new Map(names.map((name) => [`/${name}`, readFileSync(join(out, name), 'utf8')]));
  expect(pages.get('/index.html')).toMatch(/<nav class="pages".*For users.*installing\.html.*For developers/);
  const ids = new Map(Array.from(pages, ([name, html]) => [name, new Set(all(html, / id="([^"]*)"/g))]));
  const problems = [...pages].flatMap(([name, html]) => {
    const dead = [...new Set(all(html, /(?:<a [^>]*href| src|<link [^>]*href)="(?!https:)([^"]*)"/g))].filter((link) => {
      const [file = '', anchor] = link.split('#');
      return anchor === undefined ? !existsSync(join(out, file)) : ids.get(file || name)?.has(anchor) !== true;
    });
    return [...dead, ...all(html, /(<script(?![^>]* src="\/)|<[^>]* (?:on\w+=|src="[^/]))/g)].map((problem) => `${name}: ${problem}`);
  });
  expect(problems).toEqual([]);
});
