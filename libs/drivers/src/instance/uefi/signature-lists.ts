import { list, struct, text } from '@incus/api/values/go-json.schema.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Signature, SignatureList } from '@incus/api/instances/nvram.js';
import { isGuid } from '@incus/api/instances/uefi-guids.js';
import { invalid } from '@incus/base/fault.js';
import { guidBytes, readGuid } from '../capabilities/nvram.js';
import { bytesFrom, type Codec, uintBytes } from './binary.js';

export const SignatureListsSchema = list(
  struct<SignatureList>({ type: text, header: text, entries: list(struct<Signature>({ owner: text, data: text })) }),
);

const TYPES = Object.entries({
  pkcs7: '4aafd29d-68df-49ee-8aa9-347d375665a7',
  rsa2048: '3c5766e8-269c-4e34-aa14-ed776e85b3b6',
  'rsa2048-sha1': '67f8444f-8743-48f1-a328-1eaab8736080',
  'rsa2048-sha256': 'e2b36190-879b-4a3d-ad8d-f2e7bba32784',
  sha1: '826ca512-cf10-4ac9-b187-be01496631bd',
  sha224: '0b6e5233-a65c-44c9-9407-d9ab83bfc8bd',
  sha256: 'c1c41626-504c-4092-aca9-41f936934328',
  sha384: 'ff3e5307-9fd0-48c9-85f1-8ad56c701e01',
  sha512: '093e0fae-a6c4-4f50-9f1b-d41e2b89c19a',
  sm3: '57347f87-7a9b-403a-b93c-dc4afb7a0ebc',
  x509: 'a5c059a1-94e4-4aa7-87b5-ab155c2bf072',
  'x509-sha256': '3bd2a492-96c0-4079-b420-fcf98ef103ed',
  'x509-sha384': '7076876e-80c2-4ee6-aad2-28b349a6865b',
  'x509-sha512': '446dbf63-2502-4cda-bcfa-2465d2b0fe9d',
  'x509-sm3': '60d807e5-10b4-49a9-9331-e40437888d37',
});

/** Offsets in `EFI_SIGNATURE_LIST`, and its size. */
const LIST = { length: 16, headerLength: 20, entryLength: 24, size: 28 };
const OWNER_BYTES = 16;

function decodeList(bytes: Buffer): SignatureList {
  const entriesAt = LIST.size + bytes.readUInt32LE(LIST.headerLength);
  const entryLength = bytes.readUInt32LE(LIST.entryLength);
  if (entryLength < OWNER_BYTES) throw invalid('Invalid signature size');
  const entries: Signature[] = [];
  for (let at = entriesAt; at + entryLength <= bytes.length; at += entryLength)
    entries.push({ owner: readGuid(bytes, at), data: bytes.toString('base64', at + OWNER_BYTES, at + entryLength) });
  const guid = readGuid(bytes, 0);
  const header = bytes.subarray(LIST.size, entriesAt).toString('base64');
  return { type: TYPES.find(([, known]) => known === guid)?.[0] ?? guid, ...(header === '' ? {} : { header }), entries };
}

function encodeList({ type, header = '', entries }: SignatureList): Buffer {
  const guid = TYPES.find(([name]) => name === type)?.[1] ?? type;
  if (!isGuid(guid)) throw invalid(`Unknown signature type ${quote(type)}`);
  const records = entries.map(({ owner, data }) => Buffer.concat([guidBytes(owner), bytesFrom(data, 'base64')]));
  const entryLength = records[0]?.length;
  // The firmware divides by the size of the entries, so a list without any is left out.
  if (entryLength === undefined) return Buffer.alloc(0);
  if (records.some(({ length }) => length !== entryLength))
    throw invalid('The entries of a signature list must have the same size. Give each certificate its own list');
  const head = bytesFrom(header, 'base64');
  const lengths = [LIST.size + head.length + records.length * entryLength, head.length, entryLength];
  return Buffer.concat([guidBytes(guid), ...lengths.map((length) => uintBytes(length, 4)), head, ...records]);
}

/** The keys and hashes of Secure Boot. */
export const signatureLists: Codec<SignatureList[]> = {
  decode(bytes) {
    const lists: SignatureList[] = [];
    for (let rest = bytes; rest.length > 0;) {
      const length = rest.readUInt32LE(LIST.length);
      if (length < LIST.size) throw invalid('Invalid size of a signature list');
      lists.push(decodeList(rest.subarray(0, length)));
      rest = rest.subarray(length);
    }
    return lists;
  },
  encode: (lists) => Buffer.concat(lists.map(encodeList)),
};
