/** Wine, for the tests of the Windows client. */
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isRoot, unpack } from '../debian.mjs';

/** Where a DLL has the mark that makes Wine take it for one of its own. */
const BUILTIN_MARK_OFFSET = 64;

/**
 * Unpacks Wine 10 from trixie with all that it needs, for a chroot. The Wine 8 of bookworm cannot start a current Node.
 * @param {string} cache
 * @param {import('../debian.mjs').Say} say
 * @returns {string | undefined} The root directory. Undefined if it is not available.
 */
export function unpackWine(cache, say) {
  const root = join(cache, 'wine');
  const zlib = join(root, 'usr/lib/x86_64-linux-gnu/wine/x86_64-windows/zlib1.dll');
  if (existsSync(zlib)) return root;
  if (!isRoot() || process.arch !== 'x64') return undefined;
  say('Fetching Wine from trixie (1 GB, unpacked beside the tests, not installed)');
  const state = join(cache, 'wine-apt');
  if (!unpack(['wine64', 'dash', 'libc-bin'], { root, state, suites: ['trixie'], withDependencies: true }, say)) return undefined;
  rmSync(state, { recursive: true });
  for (const name of ['dev', 'proc', 'sys', 'tmp', 'root/prefix/drive_c/work']) mkdirSync(join(root, name), { recursive: true });
  for (const name of ['bin', 'lib', 'lib64']) if (!existsSync(join(root, name))) symlinkSync(`usr/${name}`, join(root, name));
  // The install script of the package libwine does this.
  const library = readFileSync(join(root, 'usr/x86_64-w64-mingw32/lib/zlib1.dll'));
  library.write('Wine builtin DLL'.padEnd(32, '\0'), BUILTIN_MARK_OFFSET);
  writeFileSync(zlib, library);
  return root;
}
