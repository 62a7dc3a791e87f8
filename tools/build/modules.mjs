/** Updates node_modules after a pull has changed package-lock.json. Otherwise the compiler would only report missing modules. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readLock } from './lock-file.mjs';

/**
 * Compares only direct dependencies.
 * @param {string} root The top of the repository.
 * @returns False if npm failed.
 */
export function updateModules(root) {
  const { packages } = readLock();
  const { dependencies, devDependencies } = packages[''] ?? {};
  const changed = Object.keys({ ...dependencies, ...devDependencies }).filter((name) => {
    const manifest = join(root, 'node_modules', name, 'package.json');
    return !existsSync(manifest) || JSON.parse(readFileSync(manifest, 'utf8')).version !== packages[`node_modules/${name}`]?.version;
  });
  if (changed.length === 0) return true;
  console.log(`package-lock.json has other versions of ${changed.join(', ')}: npm install`);
  // npm trusts this list, even if node_modules was copied from elsewhere.
  rmSync(join(root, 'node_modules/.package-lock.json'), { force: true });
  const install = ['install', '--no-save', '--no-audit', '--no-fund', '--loglevel=error'];
  return spawnSync('npm', install, { cwd: root, stdio: 'inherit' }).status === 0;
}
