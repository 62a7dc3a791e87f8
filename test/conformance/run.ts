import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { type Flavour, TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { stockDaemon70 } from '../fixtures/stock-daemon-70.js';
import type { Blob, Via } from './exchange.js';
import type { Literals } from './normalize.js';
import type { Setting } from './play.js';
import { type Credentials, sha256, Target } from './target.js';

/** Two daemons, what they are given, and what they call it. */
export class Run {
  private constructor(
    private readonly work: string,
    readonly ours: Setting,
    readonly stock: Setting | undefined,
  ) {}

  static async start(options: { readonly stock: boolean }): Promise<Run> {
    const work = mkdtempSync(join(tmpdir(), 'incus-ts-conformance-'));
    const blobs = await makeBlobs(work);
    const trusted = credentials('conformance-client');
    const stranger = credentials('conformance-stranger');
    const start = (flavour: Flavour): Promise<Setting> => startTarget(flavour, blobs, { tls: trusted, stranger });
    const started = await Promise.allSettled([start('ours'), ...(options.stock ? [start('stock')] : [])]);
    const [ours, stock] = started.map((result) => (result.status === 'fulfilled' ? result.value : undefined));
    const failed = started.find((result) => result.status === 'rejected');
    if (failed === undefined && ours !== undefined) return new Run(work, ours, stock);
    // A daemon that is left would also keep the test run from ending.
    for (const setting of [ours, stock]) if (setting !== undefined) await end(setting.target);
    rmSync(work, { recursive: true, force: true });
    throw failed?.reason;
  }

  async dispose(): Promise<void> {
    // One after the other: the clients are waited for without looking at anything else meanwhile.
    for (const setting of [this.ours, this.stock]) if (setting !== undefined) await end(setting.target);
    rmSync(this.work, { recursive: true, force: true });
  }
}

async function end(target: Target): Promise<void> {
  target.close();
  await target.daemon.dispose();
}

async function makeBlobs(work: string): Promise<Record<Blob, string>> {
  const unified = await busyboxImage(join(work, 'unified'), { compression: 'gz' });
  const split = await busyboxImage(join(work, 'split'), { split: true, compression: 'gz' });
  const junk = join(work, 'junk');
  writeFileSync(junk, 'this is not an image\n'.repeat(50));
  return {
    unified: unified.metadataPath,
    'split-metadata': split.metadataPath,
    'split-rootfs': split.rootfsPath ?? '',
    'not-an-image': junk,
  };
}

const credentials = (name: string): Credentials => selfSignedCertificate({ commonName: name, usage: 'client' });

function freePort(): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', reject);
    server.listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo;
      server.close(() => resolve(port));
    });
  });
}

const fingerprintOf = (pem: string): string => sha256(new X509Certificate(pem).raw);

/** A certificate as the API shows it: without the armour. */
const bare = (pem: string): string => pem.replace(/-----[A-Z ]+-----|\s/g, '');

async function startTarget(
  flavour: Flavour,
  blobs: Readonly<Record<Blob, string>>,
  clients: Readonly<Partial<Record<Via, Credentials>>>,
): Promise<Setting> {
  const fake = flavour === 'ours' && process.getuid?.() !== 0;
  // The stock daemon has no built-in pages.
  const ours = { environment: { INCUS_UI: '/nonexistent', INCUS_DOCUMENTATION: '/nonexistent' }, flags: fake ? ['--fake'] : [] };
  const stock = { environment: { LD_LIBRARY_PATH: '' }, program: stockDaemon70() ?? '' };
  const daemon = await TestDaemon.start({ flavour, name: `conf-${flavour}`, ...(flavour === 'ours' ? ours : stock) });
  const port = await freePort();
  const letter = flavour === 'ours' ? 'o' : 's';
  const bridge = `cf${letter}${process.pid.toString(36)}`;
  const subnet = `10.${flavour === 'ours' ? 118 : 119}.${process.pid % 250}`;
  const pem = clients.tls?.certificate ?? '';
  const image = readFileSync(blobs.unified);
  const split = Buffer.concat([readFileSync(blobs['split-metadata']), readFileSync(blobs['split-rootfs'])]);
  const variables = {
    bridge,
    subnet,
    port: String(port),
    dir: daemon.dir,
    certificate: bare(pem),
    fingerprint: fingerprintOf(pem),
    'stranger-certificate': bare(clients.stranger?.certificate ?? ''),
    'stranger-fingerprint': fingerprintOf(clients.stranger?.certificate ?? ''),
    image: sha256(image),
    'split-image': sha256(split),
  };
  const target = new Target(daemon, variables, port, clients);
  await call(target, 'PATCH', '/1.0', { config: { 'core.https_address': `127.0.0.1:${port}`, 'images.auto_update_interval': '0' } });
  await call(target, 'POST', '/1.0/certificates', { name: 'conformance', type: 'client', certificate: bare(pem) });
  return { target, blobs, literals: literals(daemon, variables, clients, [image, split]) };
}

async function call(target: Target, method: string, path: string, json: unknown): Promise<void> {
  const answer = await target.request({ method, path, body: Buffer.from(JSON.stringify(json)) });
  if (answer.status >= 300) throw new Error(`${method} ${path}: ${answer.status} ${answer.body.toString('utf8')}`);
}

function literals(
  daemon: TestDaemon,
  variables: Readonly<Record<string, string>>,
  clients: Readonly<Partial<Record<Via, Credentials>>>,
  [image, split]: readonly [Buffer, Buffer],
): Literals {
  const server = readFileSync(join(daemon.dir, 'server.crt'), 'utf8');
  const [client, stranger] = [clients.tls?.certificate ?? '', clients.stranger?.certificate ?? ''];
  const list: [string, string][] = [
    ...Object.entries(variables).map(([name, value]): [string, string] => [value, `<${name}>`]),
    ...[server, server.trimEnd()].map((pem): [string, string] => [pem, '<server-pem>']),
    ...[client, client.trimEnd()].map((pem): [string, string] => [pem, '<client-pem>']),
    ...[stranger, stranger.trimEnd()].map((pem): [string, string] => [pem, '<stranger-pem>']),
    [fingerprintOf(server), '<server-fingerprint>'],
    [hostname(), '<hostname>'],
    [spawnSync('uname', ['-r'], { encoding: 'utf8' }).stdout.trim(), '<kernel-version>'],
    [String(image.length), '<image-size>'],
    [String(split.length), '<image-size>'],
  ];
  for (const name of ['image', 'split-image', 'fingerprint', 'stranger-fingerprint'])
    list.push([(variables[name] ?? '').slice(0, 12), `<${name}-short>`]);
  return list.filter(([text]) => text !== '').sort(([a], [b]) => b.length - a.length);
}
