import type { XmlElement } from '@rgrove/parse-xml';
import { xmlRoot } from '@incus/drivers/documents/xml-root.js';
import { S3Error } from './s3-error.js';

/** Child elements by name. An array repeats the element, and undefined leaves it out. */
export interface XmlFields {
  readonly [name: string]: string | number | boolean | undefined | XmlFields | readonly XmlFields[];
}

export const XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';
export const NAMESPACE = 'xmlns="http://s3.amazonaws.com/doc/2006-03-01/"';

const ENTITIES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' };
const escaped = (text: string): string => text.replace(/[&<>"\0-\x1f]/g, (char) => ENTITIES[char] ?? `&#${char.charCodeAt(0)};`);

/** @param tag The name, which attributes may follow. */
export function element(tag: string, value: XmlFields[string]): string {
  if (value === undefined) return '';
  if (Array.isArray(value)) return value.map((one: XmlFields) => element(tag, one)).join('');
  const content =
    typeof value === 'object' ? Object.entries(value as XmlFields).map((child) => element(...child)) : [escaped(String(value))];
  return `<${tag}>${content.join('')}</${tag.split(' ')[0]}>`;
}

/** Enough for 10,000 parts with their checksums. */
const DOCUMENT_BYTES_MAX = 2 * 1024 * 1024;
/** Parsing blocks the daemon, and takes time for each tag. */
const TAGS_MAX = 100_000;

/** @throws S3Error */
export async function readXml(chunks: AsyncIterable<Buffer>, rootName: string): Promise<XmlElement> {
  const pieces: Buffer[] = [];
  let [bytes, tags] = [0, 0];
  for await (const chunk of chunks) {
    bytes += chunk.length;
    for (let at = chunk.indexOf('<'); at >= 0; at = chunk.indexOf('<', at + 1)) tags++;
    if (bytes > DOCUMENT_BYTES_MAX || tags > TAGS_MAX) throw new S3Error('EntityTooLarge', 'The XML document is too large');
    pieces.push(chunk);
  }
  let root: XmlElement | null;
  try {
    root = await xmlRoot(Buffer.concat(pieces).toString());
  } catch {
    throw new S3Error('MalformedXML', 'The body is not well-formed XML');
  }
  if (root?.name !== rootName) throw new S3Error('MalformedXML', `The body must be an element ${rootName}`);
  return root;
}

export const childrenOf = (parent: XmlElement, name: string): XmlElement[] =>
  parent.children.filter((child): child is XmlElement => 'attributes' in child && child.name === name);

/** The text of the first such child, without that of elements inside it. */
export const childText = (parent: XmlElement, name: string): string | undefined =>
  childrenOf(parent, name)[0]
    ?.children.map((child) => ('attributes' in child || !('text' in child) ? '' : child.text))
    .join('');
