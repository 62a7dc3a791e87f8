/** Reads the start of a connection. Each function returns undefined while it needs more bytes. */

const TLS = { handshake: 22, firstType: 20, lastType: 24, clientHello: 1, serverName: 0, recordHeadBytes: 5 };
/** Of the records, and of the extensions, of a ClientHello. Thousands of tiny ones would take the thread from the other guests. */
const PARTS_MAX = 128;

export interface Arrival {
  readonly source: string;
  /** What the guest has connected to. */
  readonly address: string;
  readonly port: number;
  readonly length: number;
}

/** `unnamed` may be TLS or HTTP, and so could ask a shared server for any site. */
export type Opening = { readonly kind: 'named'; readonly name: string } | { readonly kind: 'unnamed' | 'other-protocol' };

const UNNAMED: Opening = { kind: 'unnamed' };

/** The line of the PROXY protocol, which HAProxy sends first. */
export function readArrival(bytes: Buffer): Arrival | undefined {
  const [line, source = '', address = '', port] = /^PROXY TCP4 (\S+) (\S+) \d+ (\d+)\r\n/.exec(bytes.toString('latin1', 0, 108)) ?? [];
  return line === undefined ? undefined : { source, address, port: Number(port), length: line.length };
}

/** Of a request as HAProxy writes it, which has exactly one such header. */
export function readHost(bytes: Buffer): Opening | undefined {
  const end = bytes.indexOf('\r\n\r\n');
  if (end < 0) return undefined;
  const [, host] = /\r\nhost: ([^\r\n]*)/i.exec(bytes.toString('latin1', 0, end)) ?? [];
  return host === undefined ? UNNAMED : { kind: 'named', name: host.toLowerCase().replace(/\.?(:80)?$/, '') };
}

/** What a client has sent to port 443. */
export function readOpening(bytes: Buffer): Opening | undefined {
  const [first] = bytes;
  if (first === undefined) return undefined;
  if (first === TLS.handshake) return readClientHello(bytes);
  // TLS servers skip some records before the handshake, and may take the format of SSL 2. HTTP servers skip empty lines.
  if ((first >= TLS.firstType && first <= TLS.lastType) || first >= 0x80 || /\s/.test(String.fromCharCode(first))) return UNNAMED;
  const text = bytes.toString('latin1');
  // A request begins with a word and a space.
  const [word = ''] = /^[!-~]*/.exec(text) ?? [];
  if (word === text) return undefined;
  if (word === '' || !/[ \t]/.test(text.charAt(word.length))) return { kind: 'other-protocol' };
  const end = text.indexOf('\n');
  if (end < 0) return undefined;
  return /^PROXY |^\S+\s+\/|HTTP\/|:\/\//i.test(text.slice(0, end)) ? UNNAMED : { kind: 'other-protocol' };
}

function readClientHello(bytes: Buffer): Opening | undefined {
  const parts: Buffer[] = [];
  let size = 0;
  let wanted: number | undefined;
  for (let at = 0; at + TLS.recordHeadBytes <= bytes.length;) {
    const length = bytes.readUInt16BE(at + 3);
    if (bytes[at] !== TLS.handshake || length === 0 || parts.length === PARTS_MAX) return UNNAMED;
    at += TLS.recordHeadBytes + length;
    if (at > bytes.length) break;
    parts.push(bytes.subarray(at - length, at));
    size += length;
    if (size >= 4) wanted ??= 4 + Buffer.concat(parts).readUIntBE(1, 3);
    if (wanted !== undefined && size >= wanted) return serverNameOf(Buffer.concat(parts, wanted));
  }
  return undefined;
}

/** A field whose length comes first. @returns Its content and what follows, or undefined if it is cut. */
function field(bytes: Buffer | undefined, skipped: number, lengthBytes: number): { content: Buffer; rest: Buffer } | undefined {
  const start = skipped + lengthBytes;
  if (bytes === undefined || bytes.length < start) return undefined;
  const end = start + bytes.readUIntBE(skipped, lengthBytes);
  return end > bytes.length ? undefined : { content: bytes.subarray(start, end), rest: bytes.subarray(end) };
}

/** A hello with two names has none, because the server might read the other one. */
function serverNameOf(hello: Buffer): Opening {
  if (hello[0] !== TLS.clientHello) return UNNAMED;
  // The message's head, the version and the random bytes come first.
  const session = field(hello, 4 + 2 + 32, 1);
  const ciphers = field(session?.rest, 0, 2);
  const compression = field(ciphers?.rest, 0, 1);
  const lists: Buffer[] = [];
  for (let rest = field(compression?.rest, 0, 2)?.content, count = 0; rest !== undefined && rest.length > 0; count++) {
    const extension = field(rest, 2, 2);
    if (extension === undefined || count === PARTS_MAX) return UNNAMED;
    if (rest.readUInt16BE(0) === TLS.serverName) lists.push(extension.content);
    rest = extension.rest;
  }
  const list = field(lists[0], 0, 2);
  const name = field(list?.content, 1, 2);
  if (lists.length !== 1 || list?.content[0] !== 0 || name === undefined || list.rest.length + name.rest.length > 0) return UNNAMED;
  return { kind: 'named', name: name.content.toString('latin1').toLowerCase().replace(/\.$/, '') };
}
