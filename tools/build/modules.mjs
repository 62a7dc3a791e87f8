/** Brings node_modules in line with package-lock.json: a pull may have changed it, and the compiler would only say what it misses. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';

/** Looks at what we name ourselves; the rest follows. @param root Of the repository. @returns False when npm failed. */
export function updateModules(root) {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  const { dependencies, devDependencies } = packages[''];
  const changed = Object.keys({ ...dependencies, ...devDependencies }).filter((name) => {
    const manifest = join(root, 'node_modules', name, 'package.json');
    return !existsSync(manifest) || JSON.parse(readFileSync(manifest, 'utf8')).version !== packages[`node_modules/${name}`].version;
  });
  if (changed.length === 0) return true;
  console.log(`package-lock.json has other versions of ${changed.join(', ')}: npm install`);
  // npm believes this list, also in a folder that was copied from elsewhere.
  rmSync(join(root, 'node_modules/.package-lock.json'), { force: true });
  const install = ['install', '--no-save', '--no-audit', '--no-fund', '--loglevel=error'];
  return spawnSync('npm', install, { cwd: root, stdio: 'inherit' }).status === 0;
}
