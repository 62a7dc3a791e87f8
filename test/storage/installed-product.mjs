import { execFileSync } from 'node:child_process';
import { copyFile, cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const root = join(import.meta.dirname, '../..');

/**
 * Runs `work` with a payload for a machine: the packages of the last `npm run build`, unpacked, and BusyBox as `image.tar.gz`.
 * @template T
 * @param {Record<string, string>} more Files and directories of this host, by their names in the payload.
 * @param {(payload: string) => Promise<T>} work
 */
export async function withInstalledProduct(more, work) {
  const payload = await mkdtemp(join(tmpdir(), 'incus-ts-tour-'));
  try {
    const packages = join(payload, 'packages');
    const names = ['incus-ts', 'incus-ts-client', 'incus-ts-node'];
    execFileSync(process.execPath, [join(root, 'tools/package/main.mjs'), ...names, '--quickjs-optional', '--out', packages], {
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    execFileSync('sh', ['-c', 'for file in "$0"/*.deb; do dpkg-deb -x "$file" "$1"; done', packages, payload]);
    await rm(packages, { recursive: true });
    const image = execFileSync(process.execPath, [join(root, 'test/fixtures/images/busybox.mjs'), '--out', payload, '--compression', 'gz']);
    await copyFile(JSON.parse(image.toString()).metadataPath, join(payload, 'image.tar.gz'));
    for (const [name, path] of Object.entries(more)) await cp(path, join(payload, name), { recursive: true, verbatimSymlinks: true });
    return await work(payload);
  } finally {
    await rm(payload, { recursive: true, force: true });
  }
}
