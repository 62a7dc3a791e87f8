import { sign } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { certificateOf, pemTextOf, privateKeyOf } from '@incus/client/pem-file.js';
import { command } from '../../cli/command.js';
import { quoted } from '../../output/go-text.js';
import { printLine } from '../../output/stdio.js';
import { requireClientCertificate } from './add.js';

const UNITS: Readonly<Record<string, number>> = { h: 3600, m: 60, s: 1 };

/** As stock clients read it: `1h30m`. */
function secondsOf(text: string): number {
  if (!/^(\d+(\.\d+)?[hms])+$/.test(text))
    throw new Error(`Invalid duration ${quoted(text)}: write hours, minutes and seconds such as 1h30m`);
  const parts = text.matchAll(/([\d.]+)([hms])/g);
  return [...parts].reduce((sum, [, amount, unit = '']) => sum + Number(amount) * (UNITS[unit] ?? 0), 0);
}

const encoded = (part: string | Buffer): string => Buffer.from(part).toString('base64url');

/** Newer than 6.0: for programs that cannot show a certificate. */
const pemFile = (path: string): [pem: string, name: string] => [pemTextOf(readFileSync(path), path), path];

export const getClientToken = command({
  name: 'get-client-token',
  usage: '<expiry>',
  short: 'Generate a client token derived from the client certificate',
  long: `Generate a client token derived from the client certificate

A program that sends it as "Authorization: Bearer TOKEN" has the permissions of this client, on every server that trusts the certificate.`,
  example: 'incus remote get-client-token 1h',
  arity: [1, 1],
  run({ cli, args }) {
    const seconds = secondsOf(args[0]!);
    requireClientCertificate(cli);
    const key = privateKeyOf(...pemFile(cli.config.path('client.key')));
    const { fingerprint256 } = certificateOf(...pemFile(cli.config.path('client.crt')));
    const now = Math.floor(Date.now() / 1000);
    const isRsa = key.asymmetricKeyType === 'rsa';
    const header = { alg: isRsa ? 'RS256' : 'ES384', typ: 'JWT' };
    const claims = { sub: fingerprint256.replaceAll(':', '').toLowerCase(), exp: now + Math.ceil(seconds), nbf: now, iat: now };
    const content = `${encoded(JSON.stringify(header))}.${encoded(JSON.stringify(claims))}`;
    const signature = sign(isRsa ? 'sha256' : 'sha384', Buffer.from(content), { key, dsaEncoding: 'ieee-p1363' });
    printLine(`${content}.${encoded(signature)}`);
  },
});
