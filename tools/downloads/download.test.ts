import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { describeIf } from '../../test/fixtures/skip.js';
import { PINS } from './pins.mjs';

const PLACEHOLDER = '/home/conda/placehold_placehold';
const INSTALL = `import { PINS } from './pins.mjs';
import { installIfAvailable } from './install.mjs';
PINS.tool = { any: { archives: [JSON.parse(process.argv[1])] } };
console.log(installIfAvailable('tool', console.log) ?? '');`;

test('every pinned archive has an exact version and a checksum', () => {
  const archives = Object.values(PINS).flatMap((platforms) => Object.values(platforms).flatMap((pin) => pin.archives));
  expect(archives.length).toBeGreaterThan(0);
  for (const { version, checksum } of archives)
    expect(`${version} ${checksum}`).toMatch(/^\d\S* (sha256:[\da-f]{64}|sha512:[\da-f]{128})$/);
});

describeIf(existsSync('/usr/lib/apt/apt-helper'), 'needs apt')('with only tar in PATH', () => {
  let work = '';
  let archive: Buffer;
  let served: Buffer | undefined;
  const mirror = createServer((_, reply) => reply.writeHead(served === undefined ? 404 : 200).end(served));

  /** A ZIP entry with a tarball in one uncompressed zstd block. */
  function entry(name: string, files: Record<string, string>): Buffer {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(work, path)), { recursive: true });
      writeFileSync(join(work, path), text);
    }
    const tarball = execFileSync('tar', ['-c', '-C', work, ...Object.keys(files)]);
    const frame = Buffer.from('28b52ffd0058000000', 'hex');
    frame.writeUIntLE((tarball.length << 3) | 1, 6, 3);
    const header = Buffer.alloc(30);
    header.write('PK\x03\x04');
    header.writeUInt32LE(frame.length + tarball.length, 18);
    header.writeUInt16LE(name.length, 26);
    return Buffer.concat([header, Buffer.from(name), frame, tarball]);
  }

  async function install(): Promise<string> {
    const checksum = `sha256:${createHash('sha256').update(archive).digest('hex')}`;
    const pin = JSON.stringify({ source: 'conda', name: 'tool', version: '1', file: 'linux-64/tool.conda', checksum });
    const { port } = mirror.address() as AddressInfo;
    const env = { PATH: work, INCUS_BUILD_CACHE: join(work, 'cache'), INCUS_CONDA_MIRROR: `http://127.0.0.1:${port}` };
    const args = ['--input-type=module', '--eval', INSTALL, pin];
    return (await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname, env })).stdout.trim();
  }

  beforeAll(() => once(mirror.listen(0, '127.0.0.1'), 'listening'));
  afterAll(() => once(mirror.close(), 'close'));
  afterEach(() => rmSync(work, { recursive: true }));
  beforeEach(() => {
    work = mkdtempSync(join(tmpdir(), 'incus-downloads-'));
    symlinkSync('/bin/tar', join(work, 'tar'));
    const paths = [{ _path: 'bin/tool', file_mode: 'binary', prefix_placeholder: PLACEHOLDER }];
    archive = Buffer.concat([
      entry('info-tool.tar.zst', { 'info/paths.json': JSON.stringify({ paths }), 'info/licenses/LICENSE': 'terms' }),
      entry('pkg-tool.tar.zst', { 'bin/tool': `${PLACEHOLDER}/ssl\0rest` }),
      Buffer.from('PK\x01\x02'),
    ]);
    served = archive;
  });

  test('an archive is downloaded once, and unpacked with its licence and our prefix', async () => {
    const directory = await install();
    expect(readFileSync(join(directory, 'bin/tool'), 'utf8')).toBe(`${'/usr/lib/incus-ts/ssl'.padEnd(PLACEHOLDER.length + 5, '\0')}rest`);
    expect(readFileSync(join(directory, 'share/licenses/tool/LICENSE'), 'utf8')).toBe('terms');
    served = undefined;
    expect(await install()).toBe(directory);
  });

  test('a wrong checksum fails even for an optional program, and nothing is kept', async () => {
    served = Buffer.concat([archive, Buffer.from('more')]);
    await expect(install()).rejects.toThrow('is pinned. The file is damaged or was replaced');
    expect(readdirSync(join(work, 'cache'), { recursive: true })).toEqual(['archives', 'archives/linux-64']);
  });

  test('a failed download names the place for a copy, which is verified too', async () => {
    served = undefined;
    const place = join(work, 'cache/archives/linux-64/tool.conda');
    expect(await install()).toContain(`HTTP status 404\nCheck the network, or copy the file to ${place}`);
    writeFileSync(place, 'other');
    await expect(install()).rejects.toThrow('is pinned');
    writeFileSync(place, archive);
    expect(existsSync(join(await install(), 'bin/tool'))).toBe(true);
  });
});
