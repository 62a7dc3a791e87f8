import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { keyOf } from '../downloads/cache.mjs';
import { root } from './place.mjs';
import { runtimeNode } from './runtime.mjs';

const KEPT = join(root, '.build/package-caches');

/**
 * Adds V8's code caches for the packaged Node: those of the build fit only the builder's. Making them also proves that the staged program
 * runs. They differ from run to run, so they are kept until a bundle changes.
 * @param {import('./stage.mjs').Stage} stage
 * @param {string} dist The directory of the bundles in the stage.
 * @param {readonly string[]} names The bundles, without their extension.
 * @param {(dist: string, node: string) => Promise<void>} make Writes the caches beside the bundles.
 */
export async function addCodeCaches(stage, dist, names, make) {
  const staged = join(stage.folder, dist);
  const bundles = readdirSync(staged).filter((name) => name.endsWith('.cjs'));
  const key = keyOf([runtimeNode(), readFileSync(join(root, 'bin/incusd')), ...bundles.map((name) => readFileSync(join(staged, name)))]);
  if (!names.every((name) => existsSync(join(KEPT, name, key)))) {
    await make(staged, runtimeNode());
    for (const name of names) {
      const made = join(staged, `${name}.cache`);
      if (!existsSync(made)) throw new Error(`${name}.cjs did not run on ${runtimeNode()}`);
      keep(join(KEPT, name), key, readFileSync(made));
    }
  }
  for (const name of names) stage.add(join(KEPT, name, key), `${dist}/${name}.cache`);
}

/** Replaces the cache of an older build. @param {string} directory @param {string} key @param {Buffer} content */
function keep(directory, key, content) {
  mkdirSync(directory, { recursive: true });
  for (const old of readdirSync(directory)) if (!old.startsWith(key)) rmSync(join(directory, old), { force: true });
  writeFileSync(join(directory, `${key}.${process.pid}`), content);
  renameSync(join(directory, `${key}.${process.pid}`), join(directory, key));
}
