import { parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { labelsOf, wireName } from './dns-names.js';

/** A record as in a zone file, with fully qualified names. */
export interface ZoneEntry {
  readonly name: string;
  readonly ttlS: number;
  readonly type: string;
  readonly value: string;
}

/** The wire format of one word of a value. A field that ends in `…` takes all remaining words. */
type Field = 'u8' | 'u16' | 'u32' | 'ip4' | 'ip6' | 'name' | 'text' | 'text…' | 'plain' | 'hex…' | 'base64…';

interface RecordType {
  readonly code: number;
  readonly fields: readonly Field[];
}

const type = (code: number, ...fields: Field[]): RecordType => ({ code, fields });

/** The record types that can be served, with their IANA numbers. */
const TYPES: Readonly<Record<string, RecordType>> = {
  A: type(1, 'ip4'),
  NS: type(2, 'name'),
  CNAME: type(5, 'name'),
  SOA: type(6, 'name', 'name', 'u32', 'u32', 'u32', 'u32', 'u32'),
  PTR: type(12, 'name'),
  HINFO: type(13, 'text', 'text'),
  MX: type(15, 'u16', 'name'),
  TXT: type(16, 'text…'),
  RP: type(17, 'name', 'name'),
  AFSDB: type(18, 'u16', 'name'),
  AAAA: type(28, 'ip6'),
  SRV: type(33, 'u16', 'u16', 'u16', 'name'),
  NAPTR: type(35, 'u16', 'u16', 'text', 'text', 'text', 'name'),
  KX: type(36, 'u16', 'name'),
  DNAME: type(39, 'name'),
  DS: type(43, 'u16', 'u8', 'u8', 'hex…'),
  SSHFP: type(44, 'u8', 'u8', 'hex…'),
  DNSKEY: type(48, 'u16', 'u8', 'u8', 'base64…'),
  TLSA: type(52, 'u8', 'u8', 'u8', 'hex…'),
  SMIMEA: type(53, 'u8', 'u8', 'u8', 'hex…'),
  CDS: type(59, 'u16', 'u8', 'u8', 'hex…'),
  CDNSKEY: type(60, 'u16', 'u8', 'u8', 'base64…'),
  OPENPGPKEY: type(61, 'base64…'),
  SPF: type(99, 'text…'),
  URI: type(256, 'u16', 'u16', 'plain'),
  CAA: type(257, 'u8', 'text', 'plain'),
};

/** A rule between the fields of a value. BIND rejects a whole zone transfer for one record that breaks it. */
interface Rule {
  readonly text: string;
  readonly holds: (words: readonly string[]) => boolean;
}

/** @param at The word that names the type of digest; the digest follows it. @param bytes By that type. */
const digest = (at: number, bytes: Readonly<Record<number, number>>): Rule => ({
  text: 'of the length that the digest type has',
  holds: (words) => [undefined, words.slice(at + 1).join('').length / 2].includes(bytes[Number(words[at])]),
});

const RULES: Readonly<Partial<Record<string, Rule>>> = {
  SSHFP: digest(1, { 1: 20, 2: 32 }),
  DS: digest(2, { 1: 20, 2: 32, 4: 48 }),
  CDS: digest(2, { 1: 20, 2: 32, 4: 48 }),
  CAA: { text: 'with a tag of letters and digits', holds: ([, tag = '']) => /^[a-z0-9]+$/i.test(tag) },
  NAPTR: { text: 'with an empty expression or one like "!pattern!replacement!"', holds: ([, , , , text = '']) => isSubstitution(text) },
};

/** RFC 3402, section 3.2. */
function isSubstitution(word: string): boolean {
  const text = unescaped(word).toString('latin1');
  const parts = text.replaceAll(/\\./gs, '').split(text.charAt(0));
  return text === '' || (/^[^0-9\\i]/.test(text) && parts.length === 4 && /^i?$/.test(parts[3] ?? ''));
}

/** Whether this server can put records of a type on the wire. */
export const canServe = (name: string): boolean => Object.hasOwn(TYPES, name.toUpperCase());

/** The full name of a record. `@` is the zone itself. */
export const ownerName = (record: string, zone: string): string => (record === '@' ? zone : `${record}.${zone}`);

/** The syntax of a type's value, for error messages. */
export function syntaxOf(name: string): string {
  const fields = (TYPES[name.toUpperCase()]?.fields ?? []).map((field) => FIELD_NAMES[field]);
  return [...fields, RULES[name.toUpperCase()]?.text ?? []].flat().join(', ');
}

const FIELD_NAMES: Readonly<Record<Field, string>> = {
  ...{ u8: 'number up to 255', u16: 'number up to 65535', u32: 'number', ip4: 'IPv4 address', ip6: 'IPv6 address', name: 'DNS name' },
  ...{ text: 'text of up to 255 bytes', 'text…': 'text', plain: 'text', 'hex…': 'hexadecimal data', 'base64…': 'Base64 data' },
};

/** RFC 2181, section 8. */
export const TTL_MAX_S = 2 ** 31 - 1;

/** Splits a value into words, up to a comment. A quoted word may contain spaces, and its closing quote may be missing. */
export function wordsOf(value: string): string[] {
  const words: string[] = [];
  for (const [, quoted, plain] of value.matchAll(/"((?:[^"\\]|\\.)*)(?:"|\\?$)|((?:\\.|[^\s"])+)/gs)) {
    if (plain?.startsWith(';') === true) break;
    words.push(quoted ?? plain ?? '');
  }
  return words;
}

const unescaped = (word: string): Buffer =>
  Buffer.concat(
    [...word.matchAll(/\\([0-9]{3})|\\(.)|([^\\]+)/gs)].map(([, number, character, plain]) =>
      number === undefined ? Buffer.from(character ?? plain ?? '') : Buffer.from([Number(number) & 0xff]),
    ),
  );

function integer(word: string, bytes: 1 | 2 | 4): Buffer | undefined {
  const value = Number(word);
  if (!/^[0-9]+$/.test(word) || value >= 2 ** (8 * bytes)) return undefined;
  const buffer = Buffer.alloc(bytes);
  buffer.writeUIntBE(value, 0, bytes);
  return buffer;
}

function address(word: string, family: 4 | 6): Buffer | undefined {
  const ip = parseIp(word);
  if (ip?.family !== family) return undefined;
  const hex = ip.value.toString(16).padStart(family === 4 ? 8 : 32, '0');
  return Buffer.from(hex, 'hex');
}

/** A string carries its length in one byte. */
const STRING_BYTES_MAX = 255;
const counted = (bytes: Buffer): Buffer => Buffer.concat([Buffer.from([bytes.length]), bytes]);

/** A longer text becomes several strings, which its readers join again (RFC 7208, section 3.3). */
function strings(word: string): Buffer[] {
  const bytes = unescaped(word);
  const length = Math.max(1, Math.ceil(bytes.length / STRING_BYTES_MAX));
  return Array.from({ length }, (_, index) => counted(bytes.subarray(index * STRING_BYTES_MAX, (index + 1) * STRING_BYTES_MAX)));
}

function encodeField(field: Field, word: string, rest: readonly string[], zone: string): Buffer | undefined {
  switch (field) {
    case 'u8':
      return integer(word, 1);
    case 'u16':
      return integer(word, 2);
    case 'u32':
      return integer(word, 4);
    case 'ip4':
      return address(word, 4);
    case 'ip6':
      return address(word, 6);
    case 'name': {
      const labels = labelsOf(word === '@' ? zone : word);
      return labels === undefined ? undefined : wireName(labels);
    }
    case 'text':
      return unescaped(word).length > STRING_BYTES_MAX ? undefined : counted(unescaped(word));
    case 'text…':
      return Buffer.concat((rest.length === 0 ? [''] : rest).flatMap(strings));
    case 'plain':
      return unescaped(word);
    case 'hex…':
      return /^([0-9a-fA-F]{2})+$/.test(rest.join('')) ? Buffer.from(rest.join(''), 'hex') : undefined;
    case 'base64…':
      return /^[A-Za-z0-9+/]+={0,2}$/.test(rest.join('')) ? Buffer.from(rest.join(''), 'base64') : undefined;
  }
}

/**
 * @param zone The name that `@` stands for.
 * @returns A record's number and value on the wire; undefined if the value does not fit the type.
 */
export function encodeValue(typeName: string, value: string, zone = ''): { readonly code: number; readonly data: Buffer } | undefined {
  const found = Object.hasOwn(TYPES, typeName.toUpperCase()) ? TYPES[typeName.toUpperCase()] : undefined;
  if (found === undefined) return undefined;
  const words = wordsOf(value);
  const isOpen = found.fields.at(-1)?.endsWith('…') === true;
  if (!isOpen && words.length !== found.fields.length) return undefined;
  const parts = found.fields.map((field, index) => encodeField(field, words[index] ?? '', words.slice(index), zone));
  if (parts.some((part) => part === undefined) || RULES[typeName.toUpperCase()]?.holds(words) === false) return undefined;
  return { code: found.code, data: Buffer.concat(parts.filter((part) => part !== undefined)) };
}
