import type { XmlElement } from '@rgrove/parse-xml';

/** The parser expands no entities of a DTD and reads no other files. @throws Error if the text is not well-formed */
export async function xmlRoot(text: string): Promise<XmlElement | null> {
  const { parseXml } = await import('@rgrove/parse-xml');
  // XML treats these as line feeds. The parser would copy the whole text for each one.
  return parseXml(text.replace(/\r\n?/g, '\n')).root;
}
