/**
 * `npm run docs [-- --out FOLDER] [--base PATH]`: the manual as static pages with search, into `dist/manual`. Any web server can serve
 * them, also `incusd` (`INCUS_DOCUMENTATION`), for which `--base` is `/documentation/`, the default.
 *
 * VitePress makes them. It is installed for this command only: nothing else needs it.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';

const VITEPRESS = '1.6.4';
const root = join(import.meta.dirname, '../..');
const work = join(root, '.build/docs-site');
const { values } = parseArgs({
  options: { out: { type: 'string', default: join(root, 'dist/manual') }, base: { type: 'string', default: '/documentation/' } },
});

const program = join(work, 'node_modules/vitepress');
const installed = existsSync(program) ? JSON.parse(readFileSync(join(program, 'package.json'), 'utf8')).version : undefined;
if (installed !== VITEPRESS) {
  mkdirSync(work, { recursive: true });
  writeFileSync(join(work, 'package.json'), '{ "private": true, "type": "module" }\n');
  npm('install', '--no-audit', '--no-fund', '--loglevel=error', `vitepress@${VITEPRESS}`);
}

const pages = join(work, 'pages');
rmSync(pages, { recursive: true, force: true });
cpSync(join(root, 'docs'), pages, { recursive: true });
const readme = readFileSync(join(root, 'README.md'), 'utf8');
writeFileSync(join(pages, 'index.md'), readme.replaceAll('](docs/', ']('));
for (const name of readdirSync(pages, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.md'))) {
  const path = join(pages, name);
  writeFileSync(path, withoutSources(readFileSync(path, 'utf8')));
}
const decisions = readdirSync(join(pages, 'decisions')).map((name) => ({ name, title: titleOf(`decisions/${name}`) }));
writeFileSync(
  join(pages, 'decisions/index.md'),
  `# Decisions\n\n${decisions.map(({ name, title }) => `- [${title}](${name})`).join('\n')}\n`,
);

const config = {
  title: 'Incus in TypeScript',
  base: values.base,
  outDir: resolve(values.out),
  cacheDir: join(work, 'cache'),
  themeConfig: { search: { provider: 'local' }, sidebar: sidebar(), outline: [2, 3] },
};
mkdirSync(join(pages, '.vitepress'), { recursive: true });
writeFileSync(join(pages, '.vitepress/config.mjs'), `export default ${JSON.stringify(config, undefined, 2)};\n`);
npm('exec', '--', 'vitepress', 'build', pages);
console.log(`The manual is in ${config.outDir}`);

/** @param {...string} args */
function npm(...args) {
  execFileSync('npm', args, { cwd: work, stdio: 'inherit' });
}

/**
 * Turns links to source files into plain text.
 * @param {string} text
 */
function withoutSources(text) {
  return text.replace(/\[([^\]]+)\]\((?:\.\.\/)+(?:apps|libs|test|tools|deploy)\/[^)]*\)/g, '$1');
}

/** The groups and links of the README's tables. */
function sidebar() {
  return readme
    .split(/^\| (?=For )/m)
    .slice(1)
    .map((table) => ({
      text: table.slice(0, table.indexOf(' |')),
      items: Array.from(table.matchAll(/\[([^\]]+)\]\(docs\/([^)]+?)(?:\.md)?\)/g), ([, text = '', page]) => ({
        text: `${text.charAt(0).toUpperCase()}${text.slice(1)}`,
        link: `/${page}`,
      })),
    }));
}

/** @param {string} page */
function titleOf(page) {
  return /^# (.+)$/m.exec(readFileSync(join(pages, page), 'utf8'))?.[1] ?? page;
}
