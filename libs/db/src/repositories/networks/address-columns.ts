/** How an address set stores its addresses in canonical form and as they were written, within the size limit of one change. */
import { deflateRawSync, inflateRawSync } from 'node:zlib';

export interface AddressColumns {
  /** A JSON list, which may be packed. */
  readonly addresses: string;
  /** A JSON object with the differing addresses by their index, or a packed list with the pattern of each address. */
  readonly spellings: string | null;
}

const PLAIN_LENGTH_MAX = 128 * 1024;
const PACKED = 'deflate:';
/** In a pattern, these stand for the next character of the canonical form. All others stand for themselves. */
const SAME = '=';
const UPPER = '^';

const pack = (list: readonly string[]): string => PACKED + deflateRawSync(JSON.stringify(list), { level: 3 }).toString('base64');

const unpack = (text: string): string[] =>
  JSON.parse(inflateRawSync(Buffer.from(text.slice(PACKED.length), 'base64')).toString()) as string[];

/** Addresses in one style have few different patterns, which pack far better than they do. */
function patternOf(written: string, canonical = ''): string {
  const upper = canonical.toUpperCase();
  const forms = written === written.toUpperCase() ? { text: upper, sign: UPPER } : { text: canonical, sign: SAME };
  let pattern = '';
  let at = 0;
  for (const character of written) {
    const sign = character === forms.text[at] ? forms.sign : character === upper[at] ? UPPER : undefined;
    if (sign !== undefined) at++;
    pattern += sign ?? character;
  }
  return pattern;
}

function spell(pattern: string, canonical = ''): string {
  let at = 0;
  return pattern.replace(/=+|\^+/g, (signs) => {
    const part = canonical.slice(at, at + signs.length);
    at += signs.length;
    return signs.startsWith(UPPER) ? part.toUpperCase() : part;
  });
}

export function addressColumns(addresses: readonly string[], written: readonly string[]): AddressColumns {
  const differing = written.flatMap((text, index) => (text === addresses[index] ? [] : [[index, text] as const]));
  const plain = JSON.stringify(Object.fromEntries(differing));
  if (plain.length <= PLAIN_LENGTH_MAX) return { addresses: JSON.stringify(addresses), spellings: differing.length > 0 ? plain : null };
  // Packing the addresses makes room for the spellings.
  return { addresses: pack(addresses), spellings: pack(written.map((text, index) => patternOf(text, addresses[index]))) };
}

/** Lists that a stock daemon wrote may be null. */
export const canonicalAddresses = ({ addresses }: AddressColumns): string[] =>
  addresses.startsWith(PACKED) ? unpack(addresses) : ((JSON.parse(addresses) as string[] | null) ?? []);

export function writtenAddresses({ spellings }: AddressColumns, addresses: readonly string[]): readonly string[] {
  if (!spellings) return addresses;
  if (spellings.startsWith(PACKED)) return unpack(spellings).map((pattern, index) => spell(pattern, addresses[index]));
  const differing = JSON.parse(spellings) as Readonly<Record<number, string>>;
  return addresses.map((text, index) => differing[index] ?? text);
}
