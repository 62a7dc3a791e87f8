/** PostgreSQL and a websocket server behind a floating address move with their memory, while clients on the LAN stay connected. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { hasCriu } from '../../tools/criu.mjs';
import { WatchedCluster } from '../fixtures/journeys/watched-cluster.js';
import { type Shell, shownIn } from '../fixtures/journeys/shell.js';
import { Client, publishImages, stackFile } from '../fixtures/memory/memory-stack.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { otherThan, type ReplicatedPair } from '../fixtures/replicated-pair.js';
import { describeUnless } from '../fixtures/skip.js';
import { hasStackServers } from '../fixtures/stack-servers.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(1_800_000);

const ADDRESS = '10.0.0.100';
const MEMBERS = ['m1', 'm2', 'w'] as const;
const MOVES = Number(process.env['INCUS_TEST_MOVES'] ?? 3);
/** Stands in for `systemctl reboot`: the test starts the daemon again. */
const REBOOT = `exec ${ROOT}/bin/incus admin shutdown`;

let registry: OciRegistry;
let cluster: WatchedCluster;
let pair: ReplicatedPair;
let admin: Shell;
let clients: Client[] = [];

/** @returns A check that both connections are still those of the start, and that nothing was lost on them. */
async function connect(): Promise<() => Promise<void>> {
  const lan = cluster.onLan.split(' ');
  const [sql, socket] = [Client.psql(lan, ADDRESS), Client.websocket(lan, `ws://${ADDRESS}:7000`)];
  clients.push(sql, socket);
  const backend = await sql.ask('BEGIN; CREATE TEMP TABLE open (n integer); SELECT pg_backend_pid();');
  const [secret] = (await socket.next()).split(' ');
  let rows = 0;
  return async () => {
    expect(await sql.ask('INSERT INTO open VALUES (1); SELECT pg_backend_pid(), count(*) FROM open;')).toBe(`${backend}|${++rows}`);
    await socket.next();
    expect(socket.lines).toEqual(socket.lines.map((_, index) => `${secret} ${index + 1}`));
  };
}

describeUnless(hasCriu() && hasStackServers() ? undefined : 'needs CRIU and PostgreSQL')('a stack that keeps its memory', () => {
  beforeAll(async () => {
    registry = await OciRegistry.start();
    publishImages(registry);
    cluster = await WatchedCluster.start(12, registry, { INCUS_REBOOT_COMMAND: REBOOT });
    ({ pair } = cluster);
    admin = cluster.shellOn('m1');
    admin.write('compose.yaml', stackFile(registry));
    admin.ok('mkdir -m 777 data; incus stack up');
    const network = shownIn(admin.ok('incus config show chat-db --expanded'), /network: (\S+)/);
    const addressOf = (name: string): string => shownIn(admin.ok(`incus list ${name} -f csv -c 4`), /([\d.]+)/);
    const ports = { 5432: addressOf('chat-db'), 7000: addressOf('chat-web') };
    admin.ok(`incus network forward create ${network} ${ADDRESS}`);
    for (const [port, target] of Object.entries(ports))
      admin.ok(`incus network forward port add ${network} ${ADDRESS} tcp ${port} ${target}`);
    await until(() => cluster.fetch(`http://${ADDRESS}:7000`) !== '', 60_000, 'the address', 500);
  });

  afterEach(() => {
    for (const client of clients) client.stop();
    clients = [];
    expect([...pair.doubles]).toEqual([]);
  });

  afterAll(async () => {
    await cluster.dispose();
    await registry.stop();
  });

  test('moves back and forth with an open transaction', async () => {
    const expectUnbroken = await connect();
    for (let count = 0; count < MOVES; count++) {
      const target = otherThan(cluster.serverOf('chat-db'));
      expect(admin.ok(`incus stack move chat --target ${target}`)).not.toContain('restarts');
      expect([cluster.serverOf('chat-db'), cluster.serverOf('chat-web')]).toEqual([target, target]);
      await expectUnbroken();
    }
  });

  test('goes through a rolling reboot, and loses no connection and no transaction', async () => {
    const expectUnbroken = await connect();
    const writer = Client.psql(cluster.onLan.split(' '), ADDRESS);
    clients.push(writer);
    await writer.ask('CREATE TABLE orders (id serial); SELECT 0;');
    writer.send('INSERT INTO orders DEFAULT VALUES RETURNING id \\watch 0.05');
    expect(admin.ok(`incus query /1.0/x-plans/evacuation/${cluster.serverOf('chat-db')}`)).toContain('keeps its memory');

    let status: number | undefined;
    void pair
      .member('m1')
      .incusInBackground(['cluster', 'reboot', '--force'])
      .then((ended) => (status = ended));
    while (status === undefined) {
      await until(() => status !== undefined || MEMBERS.some((name) => !pair.member(name).isRunning), 600_000, 'a shutdown');
      for (const name of MEMBERS) if (!pair.member(name).isRunning) await pair.member(name).launch();
    }
    expect(status).toBe(0);
    expect(admin.ok('incus info chat-db --show-stops')).toContain('was evacuated. It has kept its memory');
    await expectUnbroken();
    await writer.next();
    const confirmed = writer.lines.filter((line) => line !== '').map(Number);
    expect(confirmed).toEqual(confirmed.map((_, index) => index));
    const reader = Client.psql(cluster.onLan.split(' '), ADDRESS);
    clients.push(reader);
    expect(await reader.ask(`SELECT count(*) FROM orders WHERE id < ${confirmed.length};`)).toBe(String(confirmed.length - 1));
  });
});
