import { execFileSync, spawnSync } from 'node:child_process';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { OvnDriver } from '@incus/drivers/network/ovn/ovn.driver.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

/** A northbound database that others use too, that is lost, or that has rows of an earlier version. Needs root and Debian's OVN. */

jest.setTimeout(120_000);

const ISOLATED = '--type=ovn network=none ipv4.address=10.118.0.1/24 ipv6.address=none';

let stack: OvnStack;
let daemon: TestDaemon;

const ok = (line: string): string => daemon.ok(line.split(' ')).trim();
const refusal = (line: string): string => daemon.incus(line.split(' ')).stderr;
const nb = (line: string): string => stack.nbctl(...line.split(' ')).trim();
const column = (table: string, name: string): string => nb(`--bare --columns=${name} list ${table}`);
const sql = (statement: string): string => daemon.ok(['admin', 'sql', 'global', statement]);
const idOf = (network: string): number => Number(/incus-net(\d+)/.exec(ok(`network info ${network}`))?.[1]);
const storedAddress = (instance: string): string => ok(`config get ${instance} volatile.eth0.last_state.ip_addresses`);
const portAddresses = (): string[] => (column('logical_switch_port', 'addresses').match(/\S+ 10\.\S+/g) ?? []).toSorted();

/** Runs commands of the operator. @returns A check that the rows which they added are unchanged. */
function addForeign(...commands: readonly string[]): () => void {
  const before = stack.dump();
  for (const command of commands) nb(command);
  nb('--wait=sb sync');
  const added = [...stack.dump()].filter(([uuid]) => !before.has(uuid));
  expect(added.length).toBeGreaterThanOrEqual(commands.length);
  // ovn-northd reports the state of ports in a column of their own.
  const plain = (text: string | undefined): string | undefined => text?.replace(/,(false|true|\["set",\[\]\])\]$/, ']');
  return () => {
    const now = stack.dump();
    expect(added.map(([uuid]) => plain(now.get(uuid)))).toEqual(added.map(([, text]) => plain(text)));
  };
}

async function expectRepair(network: string): Promise<void> {
  const router = `incus-net${idOf(network)}-lr`;
  nb(`lr-policy-del ${router} 600`);
  await until(() => nb(`lr-policy-list ${router}`).includes('600'), 15_000, `the repair of ${network}`);
}

describeUnless(ovnMissing())('rows in OVN', () => {
  beforeAll(async () => {
    [stack, daemon] = await Promise.all([OvnStack.start(), TestDaemon.start({ name: 'ovn-owners' })]);
    ok(`config set network.ovn.northbound_connection=${stack.northbound} network.ovs.connection=${stack.openVSwitch}`);
    ok('storage create default dir');
    ok('profile device add default root disk path=/ pool=default');
    ok(`network create base ${ISOLATED}`);
  });
  afterAll(async () => {
    await daemon.dispose();
    await stack.stop();
  });

  test("a stranger's rows are there before, and unchanged after create, change, rename, repair, delete and sweep", async () => {
    const id = idOf('base') + 1;
    const expectUnchanged = addForeign(
      ...[`ls-add net${id}`, `lsp-add net${id} vm1`, `lr-add net${id}-router`, `pg-add net${id}_web`, `ls-add incus-net${id}-mine`],
      ...[`pg-add incus_net${id}_acl99`, `create address_set name=incus_net${id}_set9_ip4`, 'dhcp-options-create 10.118.0.0/24'],
      ...[`lb-add incus-net${id}-lb-10.0.0.1-tcp 10.0.0.1:80 10.0.0.2:80`, `ha-chassis-group-add incus-net${id}`],
      // A network of stock Incus, which the database does not have.
      ...['ls-add incus-net90-ls-int', 'lr-add incus-net90-lr', 'pg-add incus_net90'],
    );
    ok(`network create blue ${ISOLATED}`);
    const [inside, router] = [`incus-net${id}-ls-int`, `incus-net${id}-lr`];
    const expectAttached = addForeign(
      `lsp-add ${inside} appliance -- lsp-set-addresses appliance 02:00:00:00:00:01`,
      ...[`lr-route-add ${router} 192.0.2.0/24 10.118.0.9`, `acl-add ${inside} to-lport 9 udp drop`],
    );
    const expectNamesake = addForeign(`--add-duplicate lr-add ${router}`);
    for (const step of [
      ...['network acl create web', 'network set blue security.acls=web', 'init --empty c1 --network blue'],
      ...['network acl rule add web ingress action=allow', 'network set blue ipv4.address=10.119.0.1/24', 'rename c1 c2', 'delete c2'],
      ...['network unset blue security.acls', 'network rename blue green'],
    ])
      ok(step);
    nb(`pg-del incus_net${id}`);
    await until(() => stack.names().includes(`incus_net${id}`), 15_000, 'the repair');
    expect(refusal('network delete green')).toContain('which Incus did not create');
    expectAttached();
    const own = nb(`--bare --columns=_uuid find logical_router name=${router} external_ids:incus_owner!=none`);
    for (const command of ['lsp-del appliance', `lr-route-del ${own} 192.0.2.0/24`, `acl-del ${inside} to-lport 9 udp`]) nb(command);
    ok('network delete green');
    expect(stack.names()).not.toContain(inside);
    // The daemon died before it could remove this network from OVN.
    const owner = nb(`get logical_switch incus-net${id - 1}-ls-int external_ids:incus_owner`);
    nb(`create logical_switch name=incus-net91-ls-int external_ids:incus_owner=${owner}`);
    await until(() => !stack.names().includes('incus-net91-ls-int'), 15_000, 'the sweep');
    expectUnchanged();
    expectNamesake();
  });

  test('a foreign row with one of our names is refused by name', () => {
    ok(`network create probe ${ISOLATED}`);
    const id = idOf('probe');
    const acl = /\d+/.exec(sql("SELECT id FROM networks_acls WHERE name = 'web'"))?.[0];
    const expectUnchanged = addForeign(
      `ls-add incus-net${id + 1}-ls-int`,
      `lr-add incus-net${id + 2}-lr`,
      `pg-add incus_net${id}_acl${acl}`,
    );
    expect(refusal(`network create one ${ISOLATED}`)).toContain(`Logical_Switch "incus-net${id + 1}-ls-int" already exists in OVN`);
    expect(refusal(`network create one ${ISOLATED}`)).toContain(`Logical_Router "incus-net${id + 2}-lr" already exists in OVN`);
    for (const step of ['network set probe security.acls=web', 'init --empty c1 --network probe --device eth0,security.acls=web'])
      expect(refusal(step)).toContain(`Port_Group "incus_net${id}_acl${acl}" already exists in OVN`);
    expect([ok('network get probe security.acls'), ok('list -f csv')]).toEqual(['', '']);
    ok('network delete probe');
    expectUnchanged();
  });

  test("the operator's mapping and bridges in Open vSwitch stay", () => {
    execFileSync('ip', ['link', 'add', 'ownersup0', 'type', 'bridge']);
    try {
      const mappings = 'external_ids:ovn-bridge-mappings';
      stack.vsctl(
        ...['br-ex', 'incusovn90'].flatMap((name) => ['--', 'add-br', name, '--', 'set', 'bridge', name, 'datapath_type=netdev']),
      );
      stack.vsctl('set', 'open', '.', `${mappings}="wan:br-ex,other:incusovn90"`);
      ok('network create wan --type=physical parent=ownersup0 ipv4.gateway=192.0.2.1/24 ipv4.ovn.ranges=192.0.2.10-192.0.2.19');
      expect(refusal('network create one --type=ovn network=wan')).toContain('maps "wan" to bridge "br-ex"');
      ok('network delete wan');
      ok('network set base dns.domain=example');
      expect(stack.vsctl('get', 'open', '.', mappings)).toContain('wan:br-ex,other:incusovn90');
      expect(stack.vsctl('list-br')).toContain('incusovn90');
    } finally {
      execFileSync('ip', ['link', 'delete', 'ownersup0']);
    }
  });

  test('a second server neither takes over a network nor removes its ports', async () => {
    for (const name of ['a', 'b', 'c']) ok(`init --empty ${name} --network base`);
    const second = new OvnDriver({
      ...{ northbound: () => ({ addresses: stack.northbound }), openVSwitch: () => ({ addresses: stack.openVSwitch }) },
      ...{ integrationBridge: () => 'br-int', owner: () => 'second', memberId: () => 1, macSeed: () => 'second' },
    });
    const overlay = { uplink: undefined, acls: [], loadBalancers: [], peers: [], members: [1] };
    const spec: NetworkSpec = { id: idOf('base'), project: 'default', name: 'n', config: { 'ipv4.address': '10.1.0.1/24' }, overlay };
    const nic = { instanceKey: 'a', portKey: ok('config get a volatile.uuid'), device: 'eth0' };
    nb('--wait=sb sync');
    const before = stack.dump();
    try {
      await expect(second.converge(spec, [])).rejects.toThrow('belongs to a different server or cluster');
      await expect(second.applyRules(spec, [])).rejects.toThrow('belongs to a different server or cluster');
      await second.release(spec, nic);
      await second.stop(spec);
      await second.remove(spec);
      expect(await second.sweep(() => Promise.resolve([]))).toEqual({ removed: [], failures: [] });
    } finally {
      second.close();
    }
    expect(stack.dump()).toEqual(before);
  });

  test('NICs keep their addresses through an import, a snapshot restore and the loss of the northbound database', async () => {
    expect(['a', 'b', 'c'].map(storedAddress)).toEqual(['10.118.0.2', '10.118.0.3', '10.118.0.4']);
    for (const step of [`export c ${stack.dir}/c.tar`, `import ${stack.dir}/c.tar twin`, 'snapshot create b old', 'delete a']) ok(step);
    ok('config set b volatile.eth0.last_state.ip_addresses=10.118.0.9');
    ok('snapshot restore b old');
    expect(['b', 'c', 'twin'].map(storedAddress)).toEqual(['10.118.0.9', '10.118.0.4', '10.118.0.5']);
    expect(refusal('network set base ipv4.address=10.118.0.1/30')).toContain('no free IPv4 address');
    const before = portAddresses();
    expect(before.map((text) => text.split(' ')[1] ?? '').toSorted()).toEqual(['10.118.0.4', '10.118.0.5', '10.118.0.9']);
    await stack.lose();
    await until(() => portAddresses().length === before.length, 20_000, 'the database to be filled again');
    expect(portAddresses()).toEqual(before);
  });

  test('rows and addresses of an earlier version are adopted, also by a restored database', async () => {
    const [before, inside] = [portAddresses(), `incus-net${idOf('base')}-ls-int`];
    sql("DELETE FROM instances_config WHERE key LIKE '%.ip_addresses'");
    await daemon.stop();
    const tables = ['logical_switch_port', 'logical_router', 'logical_router_port', 'port_group', 'address_set'];
    const clearings = tables.flatMap((table) =>
      column(table, '_uuid')
        .split(/\s+/)
        .map((uuid) => `clear ${table} ${uuid} external_ids`),
    );
    nb([...clearings, `remove logical_switch ${inside} external_ids incus_marked`].join(' -- '));
    const rows = [...stack.dump().keys()];
    const [file, env] = [`${stack.dir}/exported.db`, { ...process.env, INCUS_DIR: daemon.dir }];
    execFileSync(`${ROOT}/bin/incusd`, ['cluster', 'export-database', file], { env });
    execFileSync(`${ROOT}/bin/incusd`, ['cluster', 'restore-database', file, '--yes'], { env });
    await daemon.launch();
    expect(['b', 'c', 'twin'].map(storedAddress)).toEqual(['10.118.0.9', '10.118.0.4', '10.118.0.5']);
    expect([portAddresses(), [...stack.dump().keys()]]).toEqual([before, rows]);
    expect(column('logical_router', 'external_ids')).toContain('incus_owner');
  });

  test('a restore on a spare machine needs a confirmation, or is detached from OVN', async () => {
    const spare = await TestDaemon.start({ name: 'ovn-spare' });
    try {
      await spare.stop();
      const restore = (...flags: string[]) =>
        spawnSync(`${ROOT}/bin/incusd`, ['cluster', 'restore-database', `${stack.dir}/exported.db`, '--yes', ...flags], {
          env: { ...process.env, INCUS_DIR: spare.dir },
          encoding: 'utf8',
        });
      expect(restore()).toMatchObject({
        status: 1,
        stdout: expect.stringContaining(stack.northbound),
        stderr: expect.stringContaining('--detach-ovn'),
      });
      expect(restore('--force').status).toBe(0);
      expect(restore('--detach-ovn').status).toBe(0);
      await spare.launch();
      expect(spare.ok(['config', 'get', 'network.ovn.northbound_connection'])).toContain('detached');
      expect(spare.ok(['network', 'show', 'base'])).toContain('status: Unavailable');
    } finally {
      await spare.dispose();
    }
  });

  test('a rule that names an unknown peer is refused, and a stored one blocks nothing else', async () => {
    ok(`network create red ${ISOLATED}`);
    ok('network peer create red far nowhere');
    ok('network set base security.acls=web');
    expect(refusal('network acl rule add web ingress action=allow source=@base/typo')).toContain('Unknown network peer "@base/typo"');
    ok('network acl rule add web ingress action=allow protocol=udp destination_port=1111 source=@red/far');
    for (const step of ['network peer delete red far', 'network rename red pink', 'network delete red'])
      expect(refusal(step)).toContain('in use');
    sql("UPDATE networks_acls SET ingress = replace(ingress, '@red/far', '@red/typo')");
    for (const step of [
      ...['network set red security.acls=web', `network create pink ${ISOLATED} security.acls=web`],
      ...['config device set b eth0 security.acls=web', 'profile device add default eth1 nic network=red security.acls=web'],
    ])
      expect(refusal(step)).toContain('Unknown network peer "@red/typo"');
    ok('network set base dns.domain=other');
    ok('network acl rule add web ingress action=drop protocol=tcp destination_port=2222');
    expect(column('acl', 'match')).toContain('2222');
    expect(column('acl', 'match')).not.toContain('1111');
    ok('network acl rule remove web ingress destination_port=1111');
  });

  test('a network that cannot be repaired does not stop the repair of the next', async () => {
    const router = `incus-net${idOf('base')}-lr`;
    nb(`lr-del ${router} -- lr-add ${router}`);
    await expectRepair('red');
    expect(ok('warning list -f yaml')).toContain(`"${router}" already exists in OVN`);
    nb(`lr-del ${router}`);
  });
});
