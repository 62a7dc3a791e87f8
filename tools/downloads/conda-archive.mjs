/** Unpacks a `.conda` file: an uncompressed ZIP file with two tarballs in zstd. Runs none of its scripts. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { withScratch } from './cache.mjs';

/** Replaces the directory of conda-forge's builder in binaries. OpenSSL loads its configuration from there, so only root may write to it. */
const PREFIX = '/usr/lib/incus-ts';

/** @param {string} file @param {string} target @param {string} licences The directory for its licence texts. */
export function unpackConda(file, target, licences) {
  withScratch((work) => {
    for (const { name, content } of zipEntries(readFileSync(file)))
      if (name.endsWith('.tar.zst')) unpackTarball(content, name.startsWith('info-') ? work : target, work);
    // Older archives have the licences in the tarball of the program.
    for (const found of [work, target].map((parent) => join(parent, 'info/licenses')).filter((path) => existsSync(path))) {
      cpSync(found, licences, { recursive: true });
      rmSync(found, { recursive: true });
    }
    /** @type {{ paths: { _path: string, file_mode?: string, prefix_placeholder?: string }[] }} */
    const { paths } = JSON.parse(readFileSync(join(work, 'info/paths.json'), 'utf8'));
    for (const { _path: path, file_mode: mode, prefix_placeholder: placeholder } of paths)
      if (mode === 'binary' && placeholder !== undefined) replacePrefix(join(target, path), placeholder);
  });
}

/** @param {Buffer} content @param {string} target @param {string} work */
function unpackTarball(content, target, work) {
  const tarball = join(work, 'part.tar');
  writeFileSync(tarball, zstdDecompressSync(content));
  execFileSync('tar', ['--no-same-owner', '--no-same-permissions', '-xf', tarball, '-C', target]);
}

/** Pads each changed C string, so that no offset changes. @param {string} path @param {string} placeholder */
function replacePrefix(path, placeholder) {
  const binary = readFileSync(path);
  for (let at = binary.indexOf(placeholder); at >= 0; at = binary.indexOf(placeholder, at + 1)) {
    const text = binary.toString('latin1', at, binary.indexOf(0, at));
    binary.write(text.replaceAll(placeholder, PREFIX).padEnd(text.length, '\0'), at, 'latin1');
  }
  writeFileSync(path, binary);
}

/** Follows the local file headers. @param {Buffer} zip */
function* zipEntries(zip) {
  const [LOCAL_HEADER, HEADER_BYTES, SIZE_IN_ZIP64] = [0x04034b50, 30, 0xffffffff];
  for (let at = 0; zip.readUInt32LE(at) === LOCAL_HEADER;) {
    const extra = at + HEADER_BYTES + zip.readUInt16LE(at + 26);
    const start = extra + zip.readUInt16LE(at + 28);
    const size = zip.readUInt32LE(at + 18);
    const end = start + (size === SIZE_IN_ZIP64 ? Number(zip.readBigUInt64LE(extra + 12)) : size);
    yield { name: zip.toString('utf8', at + HEADER_BYTES, extra), content: zip.subarray(start, end) };
    at = end;
  }
}
