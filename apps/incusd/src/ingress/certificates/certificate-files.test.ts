import { execFileSync } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { afterAll, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { KeyPair } from '@incus/drivers/acme/lego.js';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { type ReadCertificate, readCertificateFiles } from './certificate-files.js';

const cwd = mkdtempSync(join(tmpdir(), 'incus-ts-uploads-'));
afterAll(() => rmSync(cwd, { recursive: true }));

// The openssl beside a downloaded Node has no configuration of its own.
writeFileSync(join(cwd, 'req.cnf'), '[req]\ndistinguished_name=name\nx509_extensions=ca\n[name]\n[ca]\nbasicConstraints=CA:true\n');

function make(name: string, flags: string): KeyPair {
  execFileSync('openssl', `req -config req.cnf -x509 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.crt ${flags}`.split(' '), {
    cwd,
    stdio: 'pipe',
  });
  return { certificate: readFileSync(join(cwd, `${name}.crt`), 'utf8'), key: readFileSync(join(cwd, `${name}.key`), 'utf8') };
}

const EC = '-newkey ec -pkeyopt ec_paramgen_curve:P-256';
const by = (issuer: string): string => `-CA ${issuer}.crt -CAkey ${issuer}.key -addext subjectAltName=DNS:Shop.test,DNS:*.shop.test`;
const root = make('root', `${EC} -sha1`);
const middle = make('middle', `${EC} ${by('root')}`);
const leaf = make('leaf', `-newkey rsa:2048 ${by('middle')}`);
const small = make('small', `-newkey rsa:1024 ${by('root')}`);
const keyAs = (type: 'pkcs1' | 'pkcs8', more = {}): string =>
  createPrivateKey(leaf.key)
    .export({ type, format: 'pem', ...more })
    .toString();
const read = (...parts: string[]): Promise<ReadCertificate> => readCertificateFiles({ certificate: parts.join('') }, Date.now());
const both = ({ certificate, key }: KeyPair): string => certificate + key;

test('order, line ends and text around the blocks do not change the result', async () => {
  const random = new Seeded(1);
  const savings: ((pem: string) => string)[] = [
    (pem) => pem.trim(),
    (pem) => `\uFEFF${pem.replaceAll('\n', '\r\n')}`,
    (pem) => pem.replaceAll('\n', ' '),
    (pem) => `Bag Attributes\n${pem.replaceAll('\n', '\n\n  ')}${pem}`,
  ];
  for (let round = 0; round < 30; round++) {
    const parts: string[] = [];
    for (const pem of [keyAs(random.pick(['pkcs1', 'pkcs8'] as const)), ...[root, middle, leaf, small].map((one) => one.certificate)])
      parts.splice(random.between(0, parts.length), 0, random.pick(savings)(pem));
    expect(await read(...parts)).toMatchObject({
      certificate: leaf.certificate + middle.certificate,
      key: leaf.key,
      names: ['shop.test', '*.shop.test'],
      lacksIssuer: false,
    });
  }
  expect((await read(both(leaf))).lacksIssuer).toBe(true);
});

test('a damaged file is refused, or OpenSSL loads the result', async () => {
  const random = new Seeded(2);
  const text = both(leaf) + middle.certificate;
  for (let round = 0; round < 100; round++) {
    const at = random.between(0, text.length);
    try {
      const { certificate, key } = await read(text.slice(0, at), random.pick(['A', '/', '-', '\0', '']), text.slice(at + 1));
      createSecureContext({ cert: certificate, key });
    } catch (error) {
      expect(error).toBeInstanceOf(Fault);
    }
  }
});

const PSS = `-sigopt rsa_padding_mode:pss ${by('leaf')}`;
make('edwards', '-newkey ed25519');

test.each([`-sha512 ${by('leaf')}`, `-sha384 ${by('middle')}`, PSS, by('edwards')])('strong signature %# is accepted', async (flags) => {
  const pair = make('strong', `${EC} ${flags}`);
  expect(await read(both(pair))).toMatchObject(pair);
});

const LOCKED = { cipher: 'aes-128-cbc', passphrase: 'secret' };

test.each([
  ['passphrase', leaf.certificate + keyAs('pkcs1', LOCKED)],
  ['passphrase', leaf.certificate + keyAs('pkcs8', LOCKED)],
  ['does not belong', leaf.certificate + middle.key],
  ['no private key', leaf.certificate],
  ['no certificate', leaf.key],
  ['several private keys', both(leaf) + middle.key],
  ['cut short', both(leaf).slice(0, -40)],
  ['2048 to 4096 bits', both(small)],
  ['too weak', both(make('sha1', `${EC} -sha1 ${by('middle')}`))],
  ['too weak', make('weak-ca', `${EC} -sha1 ${by('middle')}`).certificate + both(make('sha256', `${EC} ${by('weak-ca')}`))],
  ['too weak', both(make('md5', `${EC} -md5 ${by('leaf')}`))],
  ['too weak', both(make('pss', `${EC} -sha1 ${PSS}`))],
  ['too weak', both(make('below', `${EC} ${by('small')}`)) + small.certificate],
  ['not for servers', both(make('client', `${EC} ${by('middle')} -addext extendedKeyUsage=clientAuth`))],
  ['no DNS name', both(root)],
])('upload %# is refused with "%s"', async (error, text) => {
  await expect(read(text)).rejects.toThrow(error);
});

test('an expired certificate is refused', async () => {
  await expect(readCertificateFiles(leaf, Date.now() + 31 * 24 * 3600_000)).rejects.toThrow('expired on');
});
