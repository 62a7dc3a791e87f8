import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { problemOf } from '../../test/fixtures/command-problem.js';
import { commandsOf, pagesWithCommands } from '../../test/manual/commands.js';
import { commandsToRun, PLANS } from '../../test/manual/plans/all.js';
import { EXEMPTIONS } from '../../test/manual/plans/exemptions.js';

/** What the manual names has to exist: pages, headings, files, commands and their flags. */

const ROOT = join(import.meta.dirname, '../..');
const FILES = ['apps', 'deploy', 'docs', 'libs', 'test', 'tools'].flatMap((folder) => filesBelow(join(ROOT, folder)));
/** Inputs of generated pages are checked as part of those pages. */
const PAGES = [...readdirSync(ROOT).map((name) => join(ROOT, name)), ...FILES].filter(
  (path) => path.endsWith('.md') && !path.includes('/tools/generate/data/'),
);
const MANUAL = PAGES.filter((path) => !/^(libs|test)\//.test(relative(ROOT, path)));
const FEATURE_PAGES = PAGES.filter((path) => /^docs\/(access|clusters|instances|networks|protection|storage)\//.test(relative(ROOT, path)));
const TASK_PAGES = PAGES.filter((path) => relative(ROOT, path).startsWith('docs/tasks/'));
const USER_PAGES = [...PAGES.filter((path) => relative(ROOT, path).startsWith('docs/start/')), ...TASK_PAGES, ...FEATURE_PAGES];
const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { readonly scripts: Record<string, string> };

function filesBelow(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    if (entry.isFile()) return [join(folder, entry.name)];
    return entry.isDirectory() && !['node_modules', 'dist', '.build'].includes(entry.name) ? filesBelow(join(folder, entry.name)) : [];
  });
}

const named = (paths: readonly string[]): (readonly [name: string, path: string])[] => paths.map((path) => [relative(ROOT, path), path]);
const withoutBlocks = (text: string): string => text.replace(/^(\s*)```.*?^\s*```$/gms, '');
/** Code counts, and the bars of tables do not. */
const wordsIn = (text: string): number => text.match(/\S*\w\S*/g)?.length ?? 0;
const inlineCode = (text: string): string[] => Array.from(withoutBlocks(text).matchAll(/`([^`\n]+)`/g), ([, code]) => code ?? '');

/** The anchors that GitHub gives to the headings of a page. */
function anchorsOf(path: string): string[] {
  const headings = withoutBlocks(readFileSync(path, 'utf8')).matchAll(/^#+ (.+)$/gm);
  return Array.from(headings, ([, heading]) =>
    (heading ?? '')
      .replace(/\]\([^)]*\)/g, '')
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-'),
  );
}

/** Command lines of blocks, without the input of `<<`. */
const commandLines = (text: string): string[] => commandsOf(text).map((command) => command.text.replace(/\\\n/g, ' ').split('\n')[0] ?? '');

/** Single commands of a command line, without what is set or put before them. */
const commandsIn = (line: string): string[] =>
  line
    .replace(/(^|\s)#.*$/, '')
    .split(/&&|\|\||[;|(]|\bdo\b/)
    .map((part) =>
      part
        .trim()
        .replace(/^(?:sudo |[A-Z_]+=\S* )*/, '')
        .replace(/[<>].*$/, '')
        .replace(/\)+"?$/, ''),
    );

test.each(named(PAGES))('links of %s lead somewhere', (_name, path) => {
  const links = Array.from(withoutBlocks(readFileSync(path, 'utf8')).matchAll(/\]\(([^)\s]+)\)/g), ([, link]) => link ?? '');
  const dead = links.filter((link) => {
    if (/^[a-z]+:/.test(link)) return false;
    const [file = '', anchor] = link.split('#');
    const target = file === '' ? path : join(dirname(path), file);
    return !existsSync(target) || (anchor !== undefined && !anchorsOf(target).includes(anchor));
  });
  expect(dead).toEqual([]);
});

describe.each(named(MANUAL))('%s', (_name, path) => {
  const text = readFileSync(path, 'utf8');
  const commands = [...commandLines(text), ...inlineCode(text)].flatMap(commandsIn);

  test('names commands that exist', async () => {
    const problems: string[] = [];
    for (const command of new Set(commands.filter((each) => /^(bin\/)?incus /.test(each)))) {
      const problem = await problemOf(command);
      if (problem !== undefined) problems.push(`${command}: ${problem}`);
    }
    const wanted = commands.map((command) => /^npm run (?:--silent )?([\w:-]+)/.exec(command)?.[1]);
    problems.push(...wanted.filter((script) => script !== undefined && !(script in scripts)).map((script) => `npm run ${script}`));
    expect(problems).toEqual([]);
  });

  test('names files that exist', () => {
    const paths = inlineCode(text).filter((code) => /^(?:(?:apps|deploy|docs|libs|test|tools)\/[\w./-]*|[\w./-]+\.(?:ts|mjs))$/.test(code));
    expect(paths.filter((code) => !existsSync(join(ROOT, code)) && !FILES.some((file) => file.endsWith(`/${code}`)))).toEqual([]);
  });
});

describe.each(named(FEATURE_PAGES))('the feature page %s', (_name, path) => {
  const text = readFileSync(path, 'utf8');

  test('begins with its purpose, and has an example within 250 words', () => {
    expect(text).toMatch(/^# .+\n\n(?!```)[^#|-]/);
    const example = text.search(/^ *```(?:sh|nginx|text\n(?:\$|incus) )/m);
    expect(example).toBeGreaterThan(0);
    expect(wordsIn(text.slice(0, example))).toBeLessThanOrEqual(250);
  });

  test('ends with the section "Limits"', () => {
    expect(
      withoutBlocks(text)
        .match(/^## .+$/gm)
        ?.at(-1),
    ).toBe('## Limits');
  });
});

test.each(named(TASK_PAGES))('the task page %s has its prerequisites first', (_name, path) => {
  expect(/^## .+$/m.exec(readFileSync(path, 'utf8'))?.[0]).toBe('## Before you begin');
});

test.each(named(TASK_PAGES))('the README links to the task page %s', (name) => {
  expect(readFileSync(join(ROOT, 'README.md'), 'utf8')).toContain(`](${name})`);
});

test('the pages for users have at most 70,000 words: move edge cases to docs/reference/details', () => {
  expect(wordsIn(USER_PAGES.map((path) => readFileSync(path, 'utf8')).join('\n'))).toBeLessThanOrEqual(70_000);
});

test('the pages that sources name exist', () => {
  const sources = FILES.filter((path) => /\.(tsx?|mjs|sh|ya?ml)$/.test(path) && !path.endsWith('tools/docs/manual.test.ts'));
  const missing = named(sources).flatMap(([name, path]) =>
    Array.from(readFileSync(path, 'utf8').matchAll(/\bdocs\/[a-z\d/-]+\.md/g), ([page]) => page)
      .filter((page) => page !== 'docs/decisions/index.md' && !existsSync(join(ROOT, page)))
      .map((page) => `${name}: ${page}`),
  );
  expect(missing).toEqual([]);
});

test('the architecture names every directory of the daemon', () => {
  const page = readFileSync(join(ROOT, 'docs/architecture.md'), 'utf8');
  const folders = readdirSync(join(ROOT, 'apps/incusd/src'), { withFileTypes: true }).filter((entry) => entry.isDirectory());
  expect(folders.map(({ name }) => name).filter((name) => !page.includes(`\`${name}\``))).toEqual([]);
});

describe('the release stage runs the manual', () => {
  const pages = pagesWithCommands();

  test.each([...pages])('each command of %s is run or has a reason in test/manual/plans/exemptions.ts', (page, commands) => {
    const toRun = commandsToRun(page, commands);
    const withoutPlan = page in PLANS ? [] : toRun.map(({ text }) => text);
    expect(withoutPlan).toEqual([]);
  });

  test('no plan or exemption outlives its commands', () => {
    expect(Object.keys(PLANS).filter((page) => !pages.has(page))).toEqual([]);
    expect(EXEMPTIONS.filter(({ page, commands }) => pages.get(page)?.some(({ text }) => commands.test(text)) !== true)).toEqual([]);
  });

  test('here-documents, continued lines and transcripts are read as a shell reads them', () => {
    const script = ['1. Step', '  ```sh', '  # note', '  cat <<EOF', '    a', '  EOF', '  ls \\', '  -l', '  ```'];
    const transcript = ['```text', 'laptop$ incus exec web -- sh', '# id', 'uid=0', '```'];
    expect(commandsOf([...script, ...transcript].join('\n'))).toEqual([
      { text: 'cat <<EOF\n  a\nEOF', line: 4, typed: [] },
      { text: 'ls \\\n-l', line: 7, typed: [] },
      { text: 'incus exec web -- sh', line: 11, typed: ['id'] },
    ]);
  });

  test('a quoted word may span lines, and a comment opens none', () => {
    const commands = ['echo "#one\ntwo"', "ls # the user's", 'id'];
    expect(commandsOf(['```sh', ...commands, '```'].join('\n')).map(({ text }) => text)).toEqual(commands);
  });
});
