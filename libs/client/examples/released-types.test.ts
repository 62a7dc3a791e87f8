import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { PREVIOUS } from '../../../test/fixtures/released-sources.mjs';
import { testIf } from '../../../test/fixtures/skip.js';

/** Programs that compile against the previous release of the library compile against this one. */
const ROOT = join(import.meta.dirname, '../../..');
const SOURCES = ['libs/client/src', 'libs/api/src', 'libs/base/src'];
const work = mkdtempSync(join(tmpdir(), 'incus-client-types-'));
afterAll(() => rmSync(work, { recursive: true }));

function compile(files: readonly string[], options: object): string {
  const compilerOptions = { module: 'nodenext', target: 'es2023', strict: true, skipLibCheck: true, types: ['node'], ...options };
  writeFileSync(join(work, 'tsconfig.json'), JSON.stringify({ compilerOptions, files }));
  return spawnSync(process.execPath, [join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', work], { encoding: 'utf8' }).stdout;
}

/** Writes the declarations of one version to `work/name`. @returns their text */
function declare(name: string, root: string): string {
  const outDir = join(work, name);
  const paths = { '@incus/api/*': [`${root}/libs/api/src/*`], '@incus/base/*': [`${root}/libs/base/src/*`] };
  const options = { declaration: true, emitDeclarationOnly: true, noCheck: true, rootDir: root, outDir, paths };
  expect(compile([join(root, 'libs/client/src/index.ts')], options)).toBe('');
  const files = readdirSync(outDir, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.d.ts'));
  const texts = files.map((file) => {
    const text = readFileSync(join(outDir, file), 'utf8')
      .replace(/@incus\/(\w+)\//g, `${outDir}/libs/$1/src/`)
      // Classes with hidden members are only compatible with themselves.
      .replace(/^ *(private|protected) .*\n/gm, '');
    writeFileSync(join(outDir, file), text);
    return text;
  });
  return texts.join('\n');
}

function errorsOf(program: string): string {
  writeFileSync(join(work, 'program.ts'), `import * as now from './now/libs/client/src/index.js';\n${program}`);
  return compile(['program.ts'], { noEmit: true });
}

beforeAll(() => {
  symlinkSync(join(ROOT, 'node_modules'), join(work, 'node_modules'));
  writeFileSync(join(work, 'package.json'), '{ "type": "module" }');
  declare('now', ROOT);
});

const hasHistory = spawnSync('git', ['rev-parse', '--is-shallow-repository'], { cwd: ROOT, encoding: 'utf8' }).stdout === 'false\n';
const withHistory = testIf(existsSync(join(ROOT, '.git')) && hasHistory, 'needs the whole git history');

withHistory(`every export of ${PREVIOUS.version} is still there, with a compatible type`, () => {
  const release = PREVIOUS.commit;
  const sources = join(work, `sources-${release}`);
  mkdirSync(sources);
  execFileSync('sh', ['-c', 'git archive "$@" | tar -x -C "$0"', sources, release, ...SOURCES], { cwd: ROOT });
  const declarations = declare(release, sources);
  const index = readFileSync(join(sources, 'libs/client/src/index.ts'), 'utf8');
  const names = [...index.matchAll(/^export type \{([^}]*)\}/gm)].flatMap(([, list]) => list!.match(/\w+/g) ?? []);
  expect(names).toContain('InstancePut');
  const checks = names.flatMap((name) => {
    // Generic types are compared where the others use them.
    if (new RegExp(`(class|interface|type) ${name}<`).test(declarations)) return [];
    const isMadeByPrograms = !new RegExp(`class ${name}\\b`).test(declarations) && name !== 'Trusted';
    const read = `(value: now.${name}): old.${name} => value;`;
    return isMadeByPrograms ? [read, `(value: old.${name}): now.${name} => value;`] : [read];
  });
  const program = `import type * as old from './${release}/libs/client/src/index.js';
    import type { ${names.join(', ')} } from './now/libs/client/src/index.js';
    const values: typeof old = now;
    ${checks.join('\n')}`;
  expect(errorsOf(program)).toBe('');
});

test('events can be used untyped and typed', () => {
  const program = `declare const incus: now.Incus;
    declare const options: now.FeedOptions;
    const feed: AsyncGenerator<now.Event, void, undefined> = incus.events(options);
    for await (const event of incus.events({ types: ['lifecycle'] })) {
      const typed: now.EventOf<'lifecycle'> = event;
      const action: string = event.metadata.action;
      console.log(event.metadata as Record<string, unknown>, event.metadata as Record<string, string>);
      console.log(event.metadata as now.EventLifecycle, event.metadata as { action: string });
      // @ts-expect-error
      event.metadata.acton;
    }
    for await (const event of incus.events()) {
      const typed: now.EventOf<now.DefaultEventType> = event;
      if (event.type === 'logging') console.log(event.metadata as now.EventLogging);
      if (event.type === 'lifecycle') console.log(event.metadata.action);
      else console.log(event.metadata.status_code.toFixed(), event.metadata as now.Operation);
    }`;
  expect(errorsOf(program)).toBe('');
});
