/**
 * Completes package-lock.json with the optional packages of other platforms. npm leaves them out when it writes the
 * lock on one platform, and `npm ci` then refuses it (npm/cli#9846). Run it whenever the lock was rewritten; `--check`
 * only tells whether something is missing.
 */
import { writeFileSync } from 'node:fs';
import { LOCK_FILE, readLock } from './lock-file.mjs';

const lock = readLock();
/** @type {Map<string, { version: string, isDevelopment: boolean }>} */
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
lock.packages = Object.fromEntries(Object.entries(lock.packages).sort(([a], [b]) => (a < b ? -1 : 1)));
writeFileSync(LOCK_FILE, `${JSON.stringify(lock, null, 2)}\n`);
console.log(`added ${missing.size} optional packages`);

/**
 * Reads the platform from the package's name, because a registry may not have the packages of other platforms.
 * @param {string} name
 */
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
