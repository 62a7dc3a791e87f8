/**
 * What it costs to look up rights: the same requests by an administrator with a certificate, and by a program and a person who may
 * use 100 of 1,000 instances. All over HTTPS, on connections that stay open, in turns.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { TestDaemon } from '../fixtures/daemon.js';
import { deviceLogin } from '../fixtures/device-login.js';
import { freePort } from '../fixtures/free-port.js';
import { startOidcProvider } from '../fixtures/oidc-provider.js';
import { conditions, writeResult } from './results.js';

const INSTANCES = 1000;
const VISIBLE = 100;
const ROUNDS = { list: 41, single: 1001 };

interface Caller {
  readonly name: string;
  readonly agent: Agent;
  readonly headers: Readonly<Record<string, string>>;
  readonly count: number;
}

/** @returns How long the answer took, in milliseconds. */
async function timed(url: string, { name, agent, headers }: Caller, check: (body: string) => boolean): Promise<number> {
  const begun = performance.now();
  const body = await new Promise<string>((resolve, reject) => {
    request(url, { agent, headers }, (answer) => {
      const chunks: Buffer[] = [];
      answer.on('data', (chunk: Buffer) => chunks.push(chunk)).on('end', () => resolve(Buffer.concat(chunks).toString()));
    })
      .on('error', reject)
      .end();
  });
  const took = performance.now() - begun;
  if (!check(body)) throw new Error(`${name}: ${url}: unexpected answer: ${body.slice(0, 300)}`);
  return took;
}

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;

/** In turns, so that what else the machine does meets all alike. */
async function compare(url: string, callers: readonly Caller[], rounds: number, isRight: (caller: Caller, body: string) => boolean) {
  const times = new Map<string, number[]>(callers.map(({ name }) => [name, []]));
  for (let round = 0; round < rounds; round++)
    for (const caller of callers) times.get(caller.name)?.push(await timed(url, caller, (body) => isRight(caller, body)));
  return callers.map(({ name }) => median(times.get(name) ?? []));
}

function certificate(daemon: TestDaemon): Agent {
  const [key, cert] = [join(daemon.dir, 'bench.key'), join(daemon.dir, 'bench.crt')];
  const made = spawnSync('openssl', [
    ...['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'],
    ...['-subj', '/CN=bench', '-days', '1', '-keyout', key, '-out', cert],
  ]);
  if (made.status !== 0) throw new Error(`openssl: ${made.stderr.toString()}`);
  daemon.ok(['config', 'trust', 'add-certificate', cert]);
  return new Agent({ keepAlive: true, maxSockets: 1, rejectUnauthorized: false, key: readFileSync(key), cert: readFileSync(cert) });
}

async function main(): Promise<void> {
  const provider = await startOidcProvider();
  const daemon = await TestDaemon.start({ name: 'bench-access', flags: ['--fake'] });
  const own = (...args: readonly string[]): string => daemon.ok(args, { client: 'ours' });
  const agents: Agent[] = [];
  try {
    const port = await freePort();
    own('config', 'set', `core.https_address=127.0.0.1:${port}`);
    own('config', 'set', `oidc.issuer=${provider.issuer}`, 'oidc.client.id=incus', 'oidc.scopes=openid,offline_access,email');
    own('storage', 'create', 'default', 'dir');
    own('auth', 'group', 'create', 'users');
    const administrator: Caller = { name: 'administrator', agent: certificate(daemon), headers: {}, count: INSTANCES };
    agents.push(administrator.agent);
    const server = `https://127.0.0.1:${port}`;
    for (let at = 0; at < INSTANCES; at++) {
      own('create', `i${at}`, '--empty', '-s', 'default');
      if (at < VISIBLE) own('auth', 'role', 'add', 'users', 'user', `instance/i${at}`);
    }
    own('auth', 'identity', 'add', 'users', 'oidc/alice@example.org');
    const bearer = (name: string, token: string): Caller => {
      const agent = new Agent({ keepAlive: true, maxSockets: 1, rejectUnauthorized: false });
      agents.push(agent);
      return { name, agent, headers: { authorization: `Bearer ${token}` }, count: VISIBLE };
    };
    const callers = [
      administrator,
      bearer('program with a token', own('auth', 'token', 'create', 'ci', '--groups', 'users', '--quiet').trim()),
      bearer('person logged in with OIDC', (await deviceLogin(provider.issuer, 'alice')).access),
    ];
    const rows: string[] = [];
    const row = (name: string, [first = 0, ...others]: readonly number[], target: string): void => {
      const cells = others.map((ms) => `${ms.toFixed(2)} ms (${(ms / first).toFixed(2)}x)`);
      rows.push(`| ${[name, `${first.toFixed(2)} ms`, ...cells, target].join(' | ')} |`);
      console.log(rows.at(-1));
    };
    for (const recursion of [0, 1, 2]) {
      const url = `${server}/1.0/instances?recursion=${recursion}`;
      const isRight = ({ count }: Caller, body: string): boolean => (JSON.parse(body) as { metadata: [] }).metadata.length === count;
      row(`list, recursion ${recursion}`, await compare(url, callers, ROUNDS.list, isRight), '≤ 1.5x');
    }
    const isThere = (_: Caller, body: string): boolean => body.includes('"name":"i7"');
    row('one instance', await compare(`${server}/1.0/instances/i7`, callers, ROUNDS.single, isThere), '≤ 0.2 ms more');
    const title = `| | Administrator with a certificate | ${callers
      .slice(1)
      .map(({ name }) => `A ${name}`)
      .join(' | ')} | Target |`;
    const text = `## Rights

${INSTANCES} instances, of which the program and the person may use ${VISIBLE}, by a role on each. Written by \`npm run bench:access\`. ${conditions()}

${title}
|---|---|---|---|---|
${rows.join('\n')}`;
    writeResult('access', text);
  } finally {
    for (const agent of agents) agent.destroy();
    await provider.stop();
    await daemon.dispose();
  }
}

await main();
