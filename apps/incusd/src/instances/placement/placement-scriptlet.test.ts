import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { pino } from 'pino';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { PlacementScriptlet } from './placement-scriptlet.js';

let slice: DaemonSlice;
let scriptlet: PlacementScriptlet;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  // Two members that answer the scriptlet's queries.
  const peers = {
    ask: (_node: unknown, { path }: { readonly path: string }) =>
      Promise.resolve(path.startsWith('/1.0/cluster/members?') ? [{ server_name: 'm1' }, { server_name: 'm2' }] : { asked: path }),
  };
  scriptlet = new PlacementScriptlet(slice.store, peers as never, { id: 1, name: 'm1' } as never, pino({ level: 'silent' }));
});
afterAll(() => slice.dispose());

const set = (source: string): Promise<{ readonly status: number; readonly error: string }> =>
  slice.ask('PATCH', '/1.0', { config: { 'instances.placement.scriptlet': source } });
const choose = (body: string, candidates: readonly string[] = []): Promise<string | undefined> =>
  set(`def instance_placement(request, candidate_members):\n    ${body}\n`).then(({ status }) => {
    expect(status).toBe(200);
    const config = { 'limits.memory': '512MiB', 'limits.cpu': '0-1' };
    const devices = { root: { type: 'disk', path: '/', pool: 'default', size: '200MiB' } };
    const request = { reason: 'new', project: 'default', name: 'c1', type: 'container', config, devices } as const;
    return scriptlet.choose(request, candidates);
  });

describe('a scriptlet is refused when it is set', () => {
  test.each([
    ['foo', 'line 1: undefined: foo'],
    ['def instance_placement(request):\n    pass\n', 'defines arguments'],
    ['def other():\n    pass\n', 'is required but has not been found'],
  ])('%j', async (source, reason) => {
    const { status, error } = await set(source);
    expect([status, error]).toEqual([400, expect.stringContaining(reason)]);
  });
});

describe('a scriptlet', () => {
  test('chooses among the suitable members', async () => {
    expect(await choose('set_target("m2")', ['m1', 'm2'])).toBe('m2');
    await expect(choose('set_target("m3")', ['m1', 'm2'])).rejects.toThrow('Invalid member name: m3');
  });

  test('can query the members, which it gets best first', async () => {
    const asked = 'get_cluster_member_resources(member_name = candidate_members[0].server_name).asked == "/1.0/resources"';
    expect(await choose(`set_target(candidate_members[0].server_name if ${asked} else "")`, ['m1', 'm2'])).toBe('m1');
  });

  test('can choose by the resources that the instance needs', async () => {
    const needs = 'needs = get_instance_resources()';
    const expected = '(needs.cpu_cores, needs.memory_size, needs.root_disk_size) == (2, 536870912, 209715200)';
    expect(await choose(`${needs}\n    if ${expected} and request.config["limits.cpu"] == "0-1": set_target("m1")`, ['m1'])).toBe('m1');
  });

  test('can leave the choice to the daemon, or reject the instance', async () => {
    expect(await choose('log_info("seen: ", request)')).toBeUndefined();
    await expect(choose('return "no"')).rejects.toThrow('Failed instance placement scriptlet: Failed with unexpected return value: "no"');
    await expect(choose('fail("not now")')).rejects.toThrow('line 2: fail: not now');
  });
});
