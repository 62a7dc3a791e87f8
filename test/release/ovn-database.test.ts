import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { startOvnDaemon } from '../fixtures/ovn-daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** The connection to a real northbound database: with TLS, and cut in the middle of changes. Needs root and Debian's packages of OVN. */

jest.setTimeout(300_000);

const CREATE = 'network create blue --type=ovn ipv4.address=10.118.0.1/24 ipv4.nat=true ipv6.address=none';
const NIC = 'config device get c1 eth1 network';
const FORWARD = 'network forward show blue 10.117.5.60';

/** Each change, with a command whose exit status says whether the daemon has it. */
const STEPS = [
  [CREATE, 'network show blue'],
  ['init --empty c2 --network blue', 'config show c2'],
  ['config device add c1 eth1 nic network=blue limits.max=1Mbit ipv4.routes.external=10.117.5.80/31', NIC],
  ['network forward create blue 10.117.5.60 target_address=10.118.0.2', FORWARD],
  ['config device remove c1 eth1', NIC],
  ['delete c2', 'config show c2'],
  ['network delete blue', 'network show blue'],
] as const;

let stack: OvnStack;
let daemon: TestDaemon;
/** Runs when the database has made the next change, before the daemon learns of it. */
let interruption: (() => Promise<void>) | undefined;

const relay = createServer((near) => {
  const far = connect(stack.northbound.slice('unix:'.length));
  const cut = (): void => [near, far].forEach((socket) => socket.destroy());
  for (const socket of [near, far]) socket.on('error', cut).on('close', cut);
  near.pipe(far).pipe(near);
  near.on('data', (request) => {
    const interrupt = interruption;
    if (interrupt === undefined || !request.includes('"transact"')) return;
    interruption = undefined;
    far.unpipe(near);
    far.once('data', () => void interrupt().finally(cut)).resume();
  });
});

/** The relay is in this process, which must not wait for the client. */
const run = (line: string): Promise<number> => daemon.incusInBackground(line.split(' '));

describeUnless(ovnMissing())('the northbound database', () => {
  beforeAll(async () => {
    stack = await OvnStack.start();
    await networkedBusyboxImage(stack.dir);
    daemon = await startOvnDaemon(stack, stack.dir);
    daemon.ok(['init', '--empty', 'c1']);
    await once(relay.listen(`${stack.dir}/relay.sock`), 'listening');
  });
  afterAll(async () => {
    await run(`config set network.ovn.northbound_connection=${stack.northbound}`);
    await daemon.dispose();
    relay.close();
    await stack.stop();
  });

  test('has no row too many or too few after each change was interrupted', async () => {
    await run(`config set network.ovn.northbound_connection=unix:${stack.dir}/relay.sock`);
    const states = [stack.counts()];
    for (const [step] of STEPS) {
      expect([step, await run(step)]).toEqual([step, 0]);
      states.push(stack.counts());
    }
    expect(states.at(-1)).toEqual(states[0]);
    // The daemon dies, or only loses its connection.
    for (const interrupt of [() => daemon.crash(), () => Promise.resolve()])
      for (const [at, [step, probe]] of STEPS.entries()) {
        const before = await run(probe);
        const interrupted = new Promise((resolve) => (interruption = () => interrupt().then(resolve)));
        await Promise.all([run(step), interrupted]);
        if (!daemon.isRunning) daemon.spawn();
        await run('admin waitready --timeout=60');
        const isDone = (await run(probe)) !== before;
        const wanted = states[isDone ? at + 1 : at];
        await until(() => isDeepStrictEqual(stack.counts(), wanted), 5_000, `the right rows after "${step}"`).finally(() =>
          expect([step, stack.counts()]).toEqual([step, wanted]),
        );
        if (!isDone) expect([step, await run(step)]).toEqual([step, 0]);
      }
  });

  test('is reached by TLS when both ends trust each other', async () => {
    const [server, client] = [stack.certificate('server'), stack.certificate('client')];
    daemon.ok(['config', 'set', `network.ovn.northbound_connection=${await stack.serveTls(server, client.cert)}`]);
    const create = (): string => daemon.incus(CREATE.split(' ')).stderr;
    const createWith = (ca: string, { cert, key }: typeof client): string => {
      const files = Object.entries({ ca_cert: ca, client_cert: cert, client_key: key });
      daemon.ok(['config', 'set', ...files.map(([name, file]) => `network.ovn.${name}=${readFileSync(file, 'utf8')}`)]);
      return create();
    };
    expect(create()).toContain('Set network.ovn.ca_cert');
    expect(createWith(client.cert, client)).toContain('self-signed certificate');
    expect(createWith(server.cert, server)).toContain('OVSDB');
    expect(stack.names()).toEqual([]);
    expect(createWith(server.cert, client)).toBe('');
    expect(stack.nbctl('lr-list')).toContain('incus-net');
  });
});
