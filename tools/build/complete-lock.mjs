/**
 * Completes package-lock.json with the optional packages of other platforms. npm leaves them out when it writes the
 * lock on one platform, and `npm ci` then refuses it (npm/cli#9846). Run it whenever the lock was rewritten; `--check`
 * only tells whether something is missing.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const path = join(import.meta.dirname, '../../package-lock.json');
const lock = JSON.parse(readFileSync(path, 'utf8'));
const missing = new Map();
for (const [place, entry] of Object.entries(lock.packages)) {
  for (const [name, version] of Object.entries(entry.optionalDependencies ?? {})) {
    if (lock.packages[`${place}/node_modules/${name}`] === undefined && lock.packages[`node_modules/${name}`] === undefined) {
      missing.set(name, { version, isDevelopment: entry.dev === true });
    }
  }
}

if (process.argv.includes('--check')) {
  if (missing.size === 0) process.exit(0);
  console.error(
    `package-lock.json lacks ${missing.size} optional packages, such as ${[...missing.keys()][0]}: run 'node tools/build/complete-lock.mjs'`,
  );
  process.exit(1);
}

for (const [name, { version, isDevelopment }] of missing) {
  lock.packages[`node_modules/${name}`] = { version, ...platformOf(name), ...(isDevelopment ? { dev: true } : {}), optional: true };
}
const [first, ...rest] = Object.keys(lock.packages);
lock.packages = Object.fromEntries([first, ...rest.sort()].map((key) => [key, lock.packages[key]]));
writeFileSync(path, `${JSON.stringify(lock, null, 2)}\n`);
console.log(`added ${missing.size} optional packages`);

/** Such packages are named after their platform; a registry may not even have those of others. */
function platformOf(name) {
  const words = name.split(/[-/.]/);
  const os = words.find((word) =>
    ['darwin', 'linux', 'win32', 'freebsd', 'android', 'openharmony', 'aix', 'sunos', 'netbsd', 'openbsd'].includes(word),
  );
  const cpu = words.find((word) =>
    ['arm64', 'x64', 'ia32', 'arm', 'ppc64', 's390x', 'riscv64', 'loong64', 'mips64el', 'wasm32'].includes(word),
  );
  return { ...(cpu === undefined ? {} : { cpu: [cpu] }), ...(os === undefined ? {} : { os: [os] }) };
}
