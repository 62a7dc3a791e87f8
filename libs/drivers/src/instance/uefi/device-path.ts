/**
 * Device paths as text, such as `PciRoot(0x0)/Pci(0x1,0x1)/\EFI\BOOT\BOOTX64.EFI`.
 * A node is handled as its type, its subtype and its content: the length between them is added last.
 */
import { quote } from '@incus/api/values/go-text.js';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { type Codec, decodeExactly, terminated, uintBytes } from './binary.js';
import { NODE_KINDS, type NodeKind } from './device-nodes.js';

const TYPE_BYTES = 2;
const HEADER_BYTES = 4;
const END = 0x7f;
const END_OF_INSTANCE = Buffer.of(END, 0x01);
const END_OF_PATH = Buffer.of(END, 0xff);
const FILE = Buffer.of(4, 4);
const FILE_NAME = terminated('utf16le');

/** Splits at separators outside of quotes and parentheses. */
function split(text: string, separator: string): string[] {
  const parts = [''];
  let [depth, isQuoted] = [0, false];
  for (const character of text) {
    if (character === '"') isQuoted = !isQuoted;
    if (!isQuoted) depth += Number(character === '(') - Number(character === ')');
    if (character === separator && depth === 0 && !isQuoted) parts.push('');
    else parts[parts.length - 1] += character;
  }
  if (depth !== 0 || isQuoted) throw invalid(`Unbalanced quotes or parentheses in ${quote(text)}`);
  return text === '' ? [] : parts;
}

function buildNode({ prefix, fields, constant }: NodeKind, args: readonly string[]): Buffer {
  if (args.length > fields.length) throw invalid('Too many arguments');
  const parts = fields.map((field, index) => {
    const text = args[index] ?? field.omitted;
    if (text === undefined) throw invalid('Too few arguments');
    const bytes = field.encode(text);
    if (bytes.length !== (field.size ?? bytes.length)) throw invalid(`${quote(text)} must have ${field.size} bytes`);
    return { at: TYPE_BYTES + field.at, bytes };
  });
  const node = Buffer.concat([prefix], Math.max(prefix.length, ...parts.map(({ at, bytes }) => at + bytes.length)));
  for (const { at, bytes } of parts) node.set(bytes, at);
  if (constant !== undefined) node.set(constant.bytes, TYPE_BYTES + constant.at);
  if (node[0] === END) throw invalid('End nodes are added automatically');
  return node;
}

function parseNode(text: string): Buffer {
  if (split(text, '/').length !== 1) throw invalid(`Invalid device path node ${quote(text)}`);
  const [, name, list = ''] = /^([\w-]+)\((.*)\)$/s.exec(text) ?? [];
  if (name === undefined) return Buffer.concat([FILE, FILE_NAME.encode(text)]);
  const args = split(list, ',').map((arg) => arg.replace(/^"(.*)"$/s, '$1'));
  let failure: unknown;
  for (const kind of NODE_KINDS.filter((one) => one.name.toLowerCase() === name.toLowerCase())) {
    try {
      return buildNode(kind, args);
    } catch (error) {
      failure ??= error;
    }
  }
  throw faultFrom(`Invalid device path node ${quote(text)}`, failure ?? invalid('Unknown name. Write it as Path(TYPE,SUBTYPE,HEX)'));
}

function formatAs({ name, fields }: NodeKind, node: Buffer): string {
  const args = fields.map((field) => field.decode(node.subarray(TYPE_BYTES + field.at).subarray(0, field.size)));
  const needed = args.slice(0, args.findLastIndex((arg, index) => arg !== fields[index]?.omitted) + 1);
  return `${name}(${needed.map((arg) => (/[,() ]/.test(arg) ? `"${arg}"` : arg)).join(',')})`;
}

function formatNode(node: Buffer): string {
  const startsWith = (prefix: Buffer): boolean => prefix.every((byte, at) => byte === node[at]);
  const forms = NODE_KINDS.filter(({ prefix }) => startsWith(prefix)).map((kind) => () => formatAs(kind, node));
  if (startsWith(FILE)) forms.unshift(() => FILE_NAME.decode(node.subarray(TYPE_BYTES)));
  for (const decode of forms) {
    const text = decodeExactly({ decode, encode: parseNode }, node);
    if (text !== undefined) return text;
  }
  throw invalid('Invalid end of a device path');
}

const withLength = (node: Buffer): Buffer =>
  Buffer.concat([node.subarray(0, TYPE_BYTES), uintBytes(node.length + HEADER_BYTES - TYPE_BYTES, 2), node.subarray(TYPE_BYTES)]);

/** A list of device paths. Each is a list of instances: alternatives, such as the consoles that all get the output. */
export const devicePaths: Codec<string[][]> = {
  decode(bytes) {
    const paths: string[][] = [];
    const [instances, nodes]: [string[], string[]] = [[], []];
    for (let rest = bytes; rest.length > 0;) {
      const length = rest.readUInt16LE(TYPE_BYTES);
      if (length < HEADER_BYTES) throw invalid('Invalid length of a device path node');
      const node = Buffer.concat([rest.subarray(0, TYPE_BYTES), rest.subarray(HEADER_BYTES, length)]);
      if (node.equals(END_OF_INSTANCE) || node.equals(END_OF_PATH)) instances.push(nodes.splice(0).join('/'));
      else nodes.push(formatNode(node));
      if (node.equals(END_OF_PATH)) paths.push(instances.splice(0));
      rest = rest.subarray(length);
    }
    return paths;
  },
  encode(paths) {
    if (paths.length === 0 || paths.some((instances) => instances.length === 0)) throw invalid('A device path is missing');
    const nodes = paths.flatMap((instances) =>
      instances.flatMap((text, index) => [
        ...split(text, '/').map(parseNode),
        index === instances.length - 1 ? END_OF_PATH : END_OF_INSTANCE,
      ]),
    );
    return Buffer.concat(nodes.map(withLength));
  },
};
