import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { checkEntries } from './zone-checks.js';

let slice: NetworksSlice;
beforeEach(async () => {
  slice = await NetworksSlice.start();
});
afterEach(() => slice.dispose());

describe('zones', () => {
  test('are created, changed and deleted', async () => {
    const config = { 'dns.nameservers': 'ns1, ns2', 'peers.a.key': 'secret', 'network.nat': '' };
    const reply = await slice.ask('POST', '/1.0/network-zones', { name: 'z.example', description: 'd', config });
    expect([reply.status, reply.location]).toEqual([201, '/1.0/network-zones/z.example']);
    const stored = { name: 'z.example', description: 'd', config: { 'dns.nameservers': 'ns1, ns2', 'peers.a.key': 'secret' }, used_by: [] };
    expect(await slice.ok('GET', '/1.0/network-zones/z.example')).toEqual({ ...stored, project: '' });
    expect(await slice.ok('GET', '/1.0/network-zones?recursion=1')).toEqual([{ ...stored, project: 'default' }]);
    expect(await slice.ok('GET', '/1.0/network-zones?filter=name%20eq%20other')).toEqual([]);
    await slice.ok('PATCH', '/1.0/network-zones/z.example', { config: { 'user.x': '1', 'peers.a.key': '' } });
    expect(await slice.ok('GET', '/1.0/network-zones/z.example')).toMatchObject({
      description: 'd',
      config: { 'dns.nameservers': 'ns1, ns2', 'user.x': '1' },
    });
    const { etag } = await slice.ask('GET', '/1.0/network-zones/z.example');
    await slice.ok('PUT', '/1.0/network-zones/z.example', { description: 'e' });
    expect((await slice.ask('PUT', '/1.0/network-zones/z.example', {}, etag)).status).toBe(412);
    await slice.ok('DELETE', '/1.0/network-zones/z.example');
    expect((await slice.ask('GET', '/1.0/network-zones/z.example')).error).toBe('Network zone not found');
    expect(slice.actions()).toEqual([
      'network-zone-created /1.0/network-zones/z.example',
      'network-zone-updated /1.0/network-zones/z.example',
      'network-zone-updated /1.0/network-zones/z.example',
      'network-zone-deleted /1.0/network-zones/z.example',
    ]);
  });

  test.each([
    [{ name: '' }, 'Name is required'],
    [{ name: '/z' }, 'Name cannot start with "/"'],
    [{ name: 'a/../b' }, 'Invalid name "a/../b"'],
    [{ name: 'a\nb' }, 'Invalid name "a\\nb"'],
    [{ name: 'z.example.' }, 'Invalid DNS name "z.example.": each label must have 1 to 63 bytes, the name at most 253, and no final dot'],
    [{ name: 'z', config: { 'dns.nameservers': 'a..b' } }, 'Invalid value for config option "dns.nameservers": "a..b" is not a DNS name'],
    [{ name: 'z', config: { foo: '1' } }, 'Invalid config option "foo"'],
    [{ name: 'z', config: { 'network.nat': 'x' } }, 'Invalid value for config option "network.nat": Invalid value for a boolean "x"'],
    [{ name: 'z', config: { 'peers.a.address': 'x' } }, 'Invalid value for config option "peers.a.address": Not an IP address "x"'],
    [{ name: 'z', config: { 'peers.a.b.c': 'x' } }, 'Invalid network zone configuration key "peers.a.b.c"'],
  ])('refuses %j', async (post, error) => {
    const reply = await slice.ask('POST', '/1.0/network-zones', post);
    expect([reply.status, reply.error]).toEqual([400, error]);
  });

  test('names are unique over projects; each project sees its own', async () => {
    await slice.sql(
      `INSERT INTO projects (id, name, description) VALUES (2, 'own', ''), (3, 'shared', '')`,
      `INSERT INTO projects_config (project_id, key, value) VALUES (2, 'features.networks.zones', 'true')`,
    );
    await slice.ok('POST', '/1.0/network-zones?project=shared', { name: 'one' });
    expect((await slice.ask('POST', '/1.0/network-zones?project=own', { name: 'two' })).location).toBe(
      '/1.0/network-zones/two?project=own',
    );
    expect((await slice.ask('POST', '/1.0/network-zones?project=own', { name: 'one' })).error).toBe('The network zone already exists');
    expect(await slice.ok('GET', '/1.0/network-zones')).toEqual(['/1.0/network-zones/one']);
    expect(await slice.ok('GET', '/1.0/network-zones?project=own')).toEqual(['/1.0/network-zones/two']);
    expect(await slice.ok('GET', '/1.0/network-zones?all-projects=true')).toEqual(['/1.0/network-zones/one', '/1.0/network-zones/two']);
  });

  test('a zone that a network uses cannot be deleted', async () => {
    await slice.ok('POST', '/1.0/network-zones', { name: 'z' });
    await slice.ok('POST', '/1.0/networks', { name: 'br0', config: { 'ipv4.address': 'none', 'ipv6.address': 'none' } });
    await slice.sql(
      `INSERT INTO networks_config (id, network_id, key, value) SELECT 1000, id, 'dns.zone.forward', 'other, z' FROM networks`,
    );
    expect(await slice.ok('GET', '/1.0/network-zones/z')).toMatchObject({ used_by: ['/1.0/networks/br0'] });
    expect((await slice.ask('DELETE', '/1.0/network-zones/z')).error).toBe('Cannot delete a zone that is in use');
  });
});

describe('records', () => {
  beforeEach(() => slice.ok('POST', '/1.0/network-zones', { name: 'z' }));

  test('are created, changed and deleted', async () => {
    const entries = [
      { type: 'A', value: '1.2.3.4' },
      { type: 'TXT', ttl: 60, value: 'hello "x y"' },
    ];
    const reply = await slice.ask('POST', '/1.0/network-zones/z/records', { name: 'a/b c', entries, config: { 'user.a': 'b' } });
    expect([reply.status, reply.location]).toEqual([201, '/1.0/network-zones/z/records/a%2Fb%20c']);
    expect(await slice.ok('GET', '/1.0/network-zones/z/records/a%2Fb%20c')).toEqual({
      name: 'a/b c',
      description: '',
      entries,
      config: { 'user.a': 'b' },
    });
    await slice.ok('PATCH', '/1.0/network-zones/z/records/a%2Fb%20c', { description: 'd' });
    expect(await slice.ok('GET', '/1.0/network-zones/z/records?recursion=1')).toEqual([
      { name: 'a/b c', description: 'd', entries, config: { 'user.a': 'b' } },
    ]);
    await slice.ok('PUT', '/1.0/network-zones/z/records/a%2Fb%20c', {});
    expect(await slice.ok('GET', '/1.0/network-zones/z/records/a%2Fb%20c')).toEqual({
      name: 'a/b c',
      description: '',
      entries: [],
      config: {},
    });
    expect((await slice.ask('POST', '/1.0/network-zones/z/records', { name: 'a/b c' })).status).toBe(409);
    await slice.ok('DELETE', '/1.0/network-zones/z/records/a%2Fb%20c');
    expect(await slice.ok('GET', '/1.0/network-zones/z/records')).toEqual([]);
    expect((await slice.ask('GET', '/1.0/network-zones/z/records/x')).error).toBe('Network zone record not found');
  });

  test.each([
    ['A', 'foo', 'Bad zone record entry: dns: bad A A: "foo" at line: 1:19'],
    ['AAAA', '1.2.3.4', 'Bad zone record entry: dns: bad AAAA AAAA: "1.2.3.4" at line: 1:26'],
    ['BLAH', '1.2.3.4', 'Bad zone record entry: dns: unknown RR type: "BLAH" at line: 1:19'],
    ['MX', 'foo', 'Bad zone record entry: dns: bad MX Pref: "foo" at line: 1:20'],
    ['CNAME', 'foo..bar', 'Bad zone record entry: dns: bad CNAME Target: "foo..bar" at line: 1:28'],
    ['A', '1.2.3.4 5', 'Bad zone record entry: dns: garbage after rdata: "5" at line: 1:25'],
    ['A', '', 'Bad zone record entry: dns: bad A A: "\\n" at line: 1:16'],
    ['A', '1.1.1.1\nx 300 IN A 2.2.2.2', 'Bad zone record entry: Control characters are not allowed'],
  ])('refuses %s %j', (type, value, error) => {
    expect(() => checkEntries([{ type, value }])).toThrow(error);
  });

  const [address, alias] = [
    { type: 'A', value: '192.0.2.1' },
    { type: 'CNAME', value: 'web.z.' },
  ];

  test.each([
    ['an empty label', 'a..b', [], 'Invalid DNS name "a..b.z"'],
    ['a long label', 'x'.repeat(64), [], 'Invalid DNS name'],
    ['a CNAME beside an address', 'a', [address, alias], 'a name with a CNAME can have no other entry'],
    ['an address beside a CNAME in another letter case', 'WWW', [address], 'a name with a CNAME can have no other entry'],
    ['a CNAME at the top', '@', [alias], 'the top of a zone cannot be a CNAME'],
    ['a second SOA', '@', [{ type: 'SOA', value: 'a. b. 1 2 3 4 5' }], 'the server generates the SOA record'],
    [
      'an incomplete value',
      'a',
      [{ type: 'SSHFP', value: '1 1 xyz' }],
      'It must have: number up to 255, number up to 255, hexadecimal data',
    ],
    ['a TTL above 31 bits', 'a', [{ ...address, ttl: 2 ** 32 }], 'the TTL can be at most 2147483647 seconds'],
    ['more than an answer holds', 'a', [{ type: 'TXT', value: 'x'.repeat(64_000) }], 'a DNS answer holds 64000'],
  ])('a record with %s is refused', async (_what, name, entries, error) => {
    await slice.ok('POST', '/1.0/network-zones/z/records', { name: 'www', entries: [alias] });
    const reply = await slice.ask('POST', '/1.0/network-zones/z/records', { name, entries });
    expect([reply.status, reply.error]).toEqual([400, expect.stringContaining(error)]);
  });

  test('an invalid entry that an earlier version stored does not block other changes', async () => {
    const [url, stored] = ['/1.0/network-zones/z/records/a', { type: 'CAA', value: 'nonsense' }];
    await slice.ok('POST', '/1.0/network-zones/z/records', { name: 'a' });
    await slice.sql(`UPDATE networks_zones_records SET entries = '${JSON.stringify([stored])}'`);
    await slice.ok('PUT', url, { entries: [stored, address] });
    expect((await slice.ask('PUT', url, { entries: [{ ...stored, value: 'other' }] })).error).toContain('invalid CAA value "other"');
    expect((await slice.ask('PUT', url, { entries: [address, alias] })).error).toContain('a name with a CNAME');
  });

  test('the same entry twice is refused; types are read in any case', () => {
    expect(() =>
      checkEntries([
        { type: 'A', value: '1.1.1.1' },
        { type: 'A', value: '1.1.1.1' },
      ]),
    ).toThrow('Duplicate record for type "A" and value "1.1.1.1"');
    checkEntries([
      { type: 'mx', value: '10 mail.example.' },
      { type: 'SRV', value: '1 2 3 host.' },
      { type: 'TXT', value: '' },
    ]);
  });
});

describe('integrations', () => {
  test('are created, renamed, changed and deleted', async () => {
    expect((await slice.ask('POST', '/1.0/network-integrations', { name: 'i1', type: 'foo' })).error).toBe(
      'Invalid integration type "foo"',
    );
    expect((await slice.ask('POST', '/1.0/network-integrations', { name: 'i1', type: 'ovn', config: { x: 'y' } })).error).toBe(
      'Invalid network integration configuration key "x"',
    );
    const reply = await slice.ask('POST', '/1.0/network-integrations', {
      name: 'i1',
      type: 'ovn',
      config: { 'ovn.northbound_connection': 'tcp:x' },
    });
    expect([reply.status, reply.location]).toEqual([201, '/1.0/network-integrations/i1']);
    expect((await slice.ask('POST', '/1.0/network-integrations', { name: 'i1', type: 'ovn' })).status).toBe(409);
    await slice.ok('POST', '/1.0/network-integrations/i1', { name: 'i2' });
    await slice.ok('PATCH', '/1.0/network-integrations/i2', { config: { 'user.y': '2' } });
    expect(await slice.ok('GET', '/1.0/network-integrations?recursion=1')).toEqual([
      { name: 'i2', type: 'ovn', description: '', config: { 'ovn.northbound_connection': 'tcp:x', 'user.y': '2' }, used_by: [] },
    ]);
    expect(await slice.ok('GET', '/1.0/network-integrations?filter=name%20eq%20i2')).toEqual(['/1.0/network-integrations/i2']);
    await slice.ok('DELETE', '/1.0/network-integrations/i2');
    expect((await slice.ask('GET', '/1.0/network-integrations/i2')).error).toBe('Network_integration not found');
    expect(slice.actions()).toEqual([
      'network-integration-created /1.0/network-integrations/i1',
      'network-integration-renamed /1.0/network-integrations/i2',
      'network-integration-updated /1.0/network-integrations/i2',
      'network-integration-deleted /1.0/network-integrations/i2',
    ]);
    expect(slice.events.map(({ project }) => project)).toEqual(['default', 'default', 'default', 'default']);
  });
});
