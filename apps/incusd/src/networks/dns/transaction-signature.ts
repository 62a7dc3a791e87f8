import { createHmac, timingSafeEqual } from 'node:crypto';
import { type Signature, withSignature } from './dns-message.js';
import { labelsOf, nameKey, wireName } from './dns-names.js';

/** Node's hash for each TSIG algorithm name. */
const HASHES: ReadonlyMap<string, string> = new Map(
  Object.entries({
    'hmac-md5.sig-alg.reg.int': 'md5',
    'hmac-sha1': 'sha1',
    'hmac-sha224': 'sha224',
    'hmac-sha256': 'sha256',
    'hmac-sha384': 'sha384',
    'hmac-sha512': 'sha512',
  }).map(([name, hash]) => [nameKey(labelsOf(name) ?? []), hash]),
);

const lower = (labels: readonly Buffer[]): Buffer[] => labels.map((label) => Buffer.from(label.toString('latin1').toLowerCase(), 'latin1'));

function times({ timeS, fudgeS }: Pick<Signature, 'timeS' | 'fudgeS'>): Buffer {
  const buffer = Buffer.alloc(8);
  buffer.writeUIntBE(timeS, 0, 6);
  buffer.writeUInt16BE(fudgeS, 6);
  return buffer;
}

/** The TSIG variables, which are signed with the message (RFC 8945, section 4.3.3). */
const variables = (signature: Pick<Signature, 'key' | 'algorithm' | 'timeS' | 'fudgeS'>): Buffer =>
  Buffer.concat([
    wireName(lower(signature.key)),
    Buffer.from([0, 255, 0, 0, 0, 0]),
    wireName(lower(signature.algorithm)),
    times(signature),
    Buffer.alloc(4),
  ]);

function macOf(signature: Pick<Signature, 'algorithm'>, secret: string, parts: readonly Buffer[]): Buffer | undefined {
  const hash = HASHES.get(nameKey(signature.algorithm));
  if (hash === undefined) return undefined;
  const hmac = createHmac(hash, Buffer.from(secret, 'base64'));
  for (const part of parts) hmac.update(part);
  return hmac.digest();
}

/** Whether the MAC matches the secret (Base64), and the signing time is within the allowed clock skew. */
export function isGenuine(signature: Signature, secret: string, nowMs: number): boolean {
  const expected = macOf(signature, secret, [signature.signed, variables(signature)]);
  const isTimely = Math.abs(nowMs / 1000 - signature.timeS) <= signature.fudgeS;
  return isTimely && expected?.length === signature.mac.length && timingSafeEqual(expected, signature.mac);
}

const FUDGE_S = 300;

const withLength = (mac: Buffer): Buffer => Buffer.concat([Buffer.from([mac.length >> 8, mac.length & 0xff]), mac]);

/** Signs the messages of an answer with the key of its query. Each MAC covers the previous one. */
export function signAnswer(messages: readonly Buffer[], question: Signature, secret: string, nowMs: number): Buffer[] {
  const { key, algorithm } = question;
  const own = { key, algorithm, timeS: Math.floor(nowMs / 1000), fudgeS: FUDGE_S };
  let before = question.mac;
  return messages.map((message, index) => {
    const rest = index === 0 ? variables(own) : times(own);
    const mac = macOf(question, secret, [withLength(before), message, rest]) ?? Buffer.alloc(0);
    before = mac;
    return withSignature(message, { ...own, mac });
  });
}
