/**
 * Signs an executable for macOS ad hoc: with page hashes and no identity, as linkers do. Apple silicon
 * runs only signed programs. The layout is that of `cs_blobs.h` in Apple's xnu.
 */
import { createHash } from 'node:crypto';

const MAGIC_64 = 0xfeedfacf;
const HEADER_BYTES = 32;
const SEGMENT = 0x19;
const CODE_SIGNATURE = 0x1d;
const CODE_SIGNATURE_BYTES = 16;
const PAGE_BITS = 12;
const HASH_BYTES = 32;
const DIRECTORY_BYTES = 88;
/** A super blob with one entry, and what fills its last eight bytes. */
const SUPER_BYTES = 24;
/** Ad hoc, and made by a linker: `codesign` replaces it without being forced to. */
const FLAGS = 0x20002;
const SEGMENT_ALIGNMENT = 0x4000;

/** @param {number} size @param {number} to */
const aligned = (size, to) => Math.ceil(size / to) * to;

/**
 * @param {Buffer} program An unsigned 64-bit Mach-O.
 * @param {string} identifier Its name in the signature.
 * @returns {Buffer} The signed program.
 */
export function signMachO(program, identifier) {
  if (program.readUInt32LE(0) !== MAGIC_64) throw new Error('Not a 64-bit Mach-O executable');
  const commands = [...loadCommands(program)];
  /** @param {string} name */
  const segment = (name) => commands.find(({ type, at }) => type === SEGMENT && nameAt(program, at + 8) === name)?.at;
  const [text, linkEdit] = [segment('__TEXT'), segment('__LINKEDIT')];
  if (text === undefined || linkEdit === undefined) throw new Error('The executable has no __TEXT or __LINKEDIT segment');
  if (commands.some(({ type }) => type === CODE_SIGNATURE)) throw new Error('The executable is signed already');
  const end = commands.reduce((sum, { size }) => sum + size, HEADER_BYTES);
  if (program.subarray(end, end + CODE_SIGNATURE_BYTES).some((byte) => byte !== 0))
    throw new Error('The header of the executable has no room for a signature');

  const codeBytes = aligned(program.length, 16);
  const pages = Math.ceil(codeBytes / 2 ** PAGE_BITS);
  const name = Buffer.alloc(aligned(identifier.length + 1, 16));
  const directoryBytes = DIRECTORY_BYTES + name.length + pages * HASH_BYTES;
  const signatureBytes = aligned(SUPER_BYTES + directoryBytes, 16);
  const signed = Buffer.concat([program], codeBytes + signatureBytes);

  // The load command, before anything is hashed.
  for (const [offset, value] of [CODE_SIGNATURE, CODE_SIGNATURE_BYTES, codeBytes, signatureBytes].entries())
    signed.writeUInt32LE(value, end + offset * 4);
  signed.writeUInt32LE(commands.length + 1, 16);
  signed.writeUInt32LE(end + CODE_SIGNATURE_BYTES - HEADER_BYTES, 20);
  const linkEditBytes = signed.length - Number(signed.readBigUInt64LE(linkEdit + 40));
  signed.writeBigUInt64LE(BigInt(aligned(linkEditBytes, SEGMENT_ALIGNMENT)), linkEdit + 32);
  signed.writeBigUInt64LE(BigInt(linkEditBytes), linkEdit + 48);

  const signature = signed.subarray(codeBytes);
  /** @param {readonly number[]} values @param {number} at */
  const words = (values, at) => values.forEach((value, index) => signature.writeUInt32BE(value, at + index * 4));
  words([0xfade0cc0, SUPER_BYTES + directoryBytes, 1, 0, SUPER_BYTES], 0);
  const directory = signature.subarray(SUPER_BYTES);
  const hashesAt = DIRECTORY_BYTES + name.length;
  words([0xfade0c02, directoryBytes, 0x20400, FLAGS, hashesAt, DIRECTORY_BYTES, 0, pages, codeBytes], SUPER_BYTES);
  directory.set([HASH_BYTES, 2, 0, PAGE_BITS], 36); // 2: SHA-256
  // The executable segment, which is that of a main program.
  directory.writeBigUInt64BE(signed.readBigUInt64LE(text + 40), 64);
  directory.writeBigUInt64BE(signed.readBigUInt64LE(text + 48), 72);
  directory.writeBigUInt64BE(1n, 80);
  directory.write(identifier, DIRECTORY_BYTES, 'latin1');
  for (let page = 0; page < pages; page++) {
    const content = signed.subarray(page << PAGE_BITS, Math.min((page + 1) << PAGE_BITS, codeBytes));
    directory.set(createHash('sha256').update(content).digest(), hashesAt + page * HASH_BYTES);
  }
  return signed;
}

/** @param {Buffer} program */
function* loadCommands(program) {
  let at = HEADER_BYTES;
  for (let left = program.readUInt32LE(16); left > 0; left--) {
    const size = program.readUInt32LE(at + 4);
    yield { type: program.readUInt32LE(at), at, size };
    at += size;
  }
}

/** @param {Buffer} program @param {number} at */
const nameAt = (program, at) => program.toString('latin1', at, at + 16).replace(/\0.*$/s, '');
