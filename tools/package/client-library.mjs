/**
 * Packs `libs/client` for others: `dist/incus-ts-client-<version>.tgz`, which needs neither this repository nor any other
 * package. What it uses of our other libraries is copied into it, module by module, code and types alike: nothing is
 * bundled, so that stack traces and editors show what we wrote.
 */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { VERSION } from '../version.mjs';
import { packNpm, root } from './place.mjs';

const library = join(root, 'libs/client');

/**
 * @param {string} out The directory for the tarball.
 */
export const packClientLibrary = (out) => packNpm(stageClientLibrary(), out, []);

/** Lays out the package as it is installed. @returns Its directory. */
export function stageClientLibrary() {
  const staged = join(root, '.build/client-library');
  rmSync(staged, { recursive: true, force: true });
  for (const extension of ['.js', '.d.ts']) copyModules('client/index', extension, join(staged, 'lib'));
  for (const name of ['README.md', 'CHANGELOG.md']) cpSync(join(library, name), join(staged, name));
  cpSync(join(library, 'examples'), join(staged, 'examples'), { recursive: true, filter: (path) => !path.endsWith('.test.ts') });
  cpSync(join(root, 'LICENSE'), join(staged, 'LICENSE'));
  writeFileSync(join(staged, 'package.json'), `${JSON.stringify(manifest(), null, 2)}\n`);
  return staged;
}

function manifest() {
  const { license, description } = JSON.parse(readFileSync(join(library, 'package.json'), 'utf8'));
  const { engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  return {
    name: 'incus-ts-client',
    version: VERSION,
    description,
    keywords: ['incus', 'containers', 'lxc', 'virtual-machines', 'cluster'],
    license,
    type: 'module',
    engines,
    sideEffects: false,
    exports: {
      '.': { types: './lib/client/index.d.ts', default: './lib/client/index.js' },
      './package.json': './package.json',
    },
    // The types speak of Node's streams.
    peerDependencies: { '@types/node': '>=26' },
    peerDependenciesMeta: { '@types/node': { optional: true } },
  };
}

/**
 * Copies a module and all that it imports. Names look like `client/index`, for `libs/client/dist/index`.
 * @param {string} entry
 * @param {string} extension
 * @param {string} target
 */
function copyModules(entry, extension, target) {
  const copied = new Set([entry]);
  for (const name of copied) {
    const source = join(root, 'libs', `${name.replace('/', '/dist/')}${extension}`);
    if (!existsSync(source)) throw new Error(`${source} is missing: run 'npm run build' first`);
    const text = readFileSync(source, 'utf8').replace(/^\/\/# sourceMappingURL=.*\n?/m, '');
    const rewritten = text.replace(/(\bfrom |\bimport\(|^import )(['"])([^'"\n]+)\2/gm, (whole, before, quote, specifier) => {
      const found = moduleOf(specifier, name);
      if (found === undefined) return whole;
      copied.add(found);
      const way = relative(dirname(name), found);
      return `${before}${quote}${way.startsWith('.') ? way : `./${way}`}.js${quote}`;
    });
    mkdirSync(dirname(join(target, name)), { recursive: true });
    writeFileSync(join(target, `${name}${extension}`), rewritten);
  }
}

/**
 * Resolves an import to a module name, or to undefined for Node's own modules. Throws for any other package.
 * @param {string} specifier
 * @param {string} from
 */
function moduleOf(specifier, from) {
  if (specifier.startsWith('node:')) return undefined;
  if (specifier.startsWith('.')) return join(dirname(from), specifier).replace(/\.js$/, '');
  const [, lib, path] = /^@incus\/(\w+)\/(.*)\.js$/.exec(specifier) ?? [];
  if (lib === undefined) throw new Error(`libs/${from} needs the package ${specifier}: the client library is to need none`);
  return `${lib}/${path}`;
}
