/** Whether the installed lego has a DNS provider. Debian's lego 4.9 lists providers that it lacks, so only an order tells (decision 141). */
import { join } from 'node:path';
import { mkdir, mkdtemp, rm, writeFile } from '../host/lanes/files.js';
import { run } from '../host/programs/process.js';
import { commandOfInstalled, isUnknownProvider, type KeyPair, type Order } from './lego.js';

const ASK_MS = 10_000;
const CA = 'https://localhost';

/** Runs a command beside a CA that has only a directory: lego reads that before it looks at the provider. */
const BESIDE_CA = `
const { execFileSync, spawn } = require('node:child_process');
const { readFileSync } = require('node:fs');
const [key, cert, program, ...args] = process.argv.slice(1);
const urls = Object.fromEntries(['newNonce', 'newAccount', 'newOrder'].map((name) => [name, '${CA}/' + name]));
execFileSync('ip', ['link', 'set', 'lo', 'up']);
require('node:https')
  .createServer({ key: readFileSync(key), cert: readFileSync(cert) }, ({ url }, response) =>
    response.writeHead(url === '/directory' ? 200 : 400).end(JSON.stringify(urls)),
  )
  .listen(443, '127.0.0.1', () => spawn(program, args, { stdio: 'inherit' }).on('exit', (code) => process.exit(code ?? 1)));
`;

/**
 * Begins an order without credentials, in an empty network namespace.
 * @param parent Has a directory while it runs.
 * @param tls For `localhost`.
 * @returns False also if lego does not get as far as the provider, as for a daemon that is not root.
 * @throws Fault if lego cannot be run
 */
export async function lacksProvider(provider: string, parent: string, tls: KeyPair): Promise<boolean> {
  await mkdir(parent, { recursive: true, mode: 0o700 });
  const path = await mkdtemp(join(parent, 'provider-'));
  try {
    const [key, certificate] = [join(path, 'ca.key'), join(path, 'ca.crt')];
    await writeFile(key, tls.key);
    await writeFile(certificate, tls.certificate);
    const order: Order = {
      caUrl: `${CA}/directory`,
      email: 'nobody@example.invalid',
      domains: ['example.invalid'],
      challenge: { type: 'dns', provider, resolvers: [] },
      eab: undefined,
      environment: { PATH: process.env['PATH'] ?? '', LEGO_CA_CERTIFICATES: certificate },
    };
    const signal = AbortSignal.timeout(ASK_MS);
    const { args, env } = await commandOfInstalled(order, path, signal);
    const { stdout, stderr } = await run(['lego', ...args], {
      env,
      cwd: path,
      prefix: ['unshare', '--net', process.execPath, '--input-type=commonjs', '--eval', BESIDE_CA, '--', key, certificate],
      confinement: { user: 'lego', network: true, owns: [path] },
      signal,
    });
    return isUnknownProvider(stdout + stderr);
  } finally {
    await rm(path, { recursive: true, force: true });
  }
}
