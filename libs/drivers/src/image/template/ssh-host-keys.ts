/** New host keys in OpenSSH's own format (PROTOCOL.key). Debian's sshd does not start without keys, so removing them is not enough. */
import { generateKeyPair, randomBytes } from 'node:crypto';
import { promisify } from 'node:util';

const generate = promisify(generateKeyPair);

export const HOST_KEY_TYPES = ['ed25519', 'ecdsa', 'rsa'] as const;
export type HostKeyType = (typeof HOST_KEY_TYPES)[number];

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

const strings = (...values: readonly (Buffer | string)[]): Buffer =>
  Buffer.concat(values.flatMap((value) => [uint32(Buffer.byteLength(value)), Buffer.from(value)]));

const bytesOf = (field = ''): Buffer => Buffer.from(field, 'base64url');

/** As an `mpint`: without leading zeros, except one in place of a sign. */
function numberOf(field = ''): Buffer {
  const bytes = bytesOf(field);
  const digits = bytes.subarray(bytes.findIndex((byte) => byte !== 0));
  return (digits[0] ?? 0) < 0x80 ? digits : Buffer.concat([Buffer.of(0), digits]);
}

interface Fields {
  readonly algorithm: string;
  readonly shown: readonly (Buffer | string)[];
  readonly secret: readonly (Buffer | string)[];
}

async function newFields(type: HostKeyType): Promise<Fields> {
  const pair = {
    ed25519: () => generate('ed25519', {}),
    ecdsa: () => generate('ec', { namedCurve: 'P-256' }),
    rsa: () => generate('rsa', { modulusLength: 3072 }),
  }[type]();
  const { x, y, d, n, e, p, q, qi } = (await pair).privateKey.export({ format: 'jwk' });
  if (type === 'rsa') return { algorithm: 'ssh-rsa', shown: [e, n].map(numberOf), secret: [n, e, d, qi, p, q].map(numberOf) };
  if (type === 'ed25519')
    return { algorithm: 'ssh-ed25519', shown: [bytesOf(x)], secret: [bytesOf(x), Buffer.concat([bytesOf(d), bytesOf(x)])] };
  const shown = ['nistp256', Buffer.concat([Buffer.of(4), bytesOf(x), bytesOf(y)])];
  return { algorithm: 'ecdsa-sha2-nistp256', shown, secret: [...shown, numberOf(d)] };
}

/** @returns The texts of the two files. */
export async function newHostKey(type: HostKeyType, comment: string): Promise<Record<'privateKey' | 'publicKey', string>> {
  const { algorithm, shown, secret } = await newFields(type);
  const [blob, check] = [strings(algorithm, ...shown), randomBytes(4)];
  const content = Buffer.concat([check, check, strings(algorithm, ...secret, comment)]);
  const padding = Buffer.of(1, 2, 3, 4, 5, 6, 7).subarray(0, -content.length & 7);
  const header = Buffer.concat([Buffer.from('openssh-key-v1\0'), strings('none', 'none', ''), uint32(1)]);
  const file = Buffer.concat([header, strings(blob, Buffer.concat([content, padding]))]);
  const lines = file.toString('base64').replaceAll(/.{1,70}/g, '$&\n');
  return {
    privateKey: `-----BEGIN OPENSSH PRIVATE KEY-----\n${lines}-----END OPENSSH PRIVATE KEY-----\n`,
    publicKey: `${algorithm} ${blob.toString('base64')} ${comment}\n`,
  };
}
