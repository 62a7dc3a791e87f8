import { expect, test } from '@jest/globals';
import { ClusterPutSchema } from '@incus/api/cluster/cluster.schema.js';
import type { Peers } from '../../core/member/peers.js';
import type { ThisMember } from '../../core/member/this-member.js';
import { VersionGate } from '../../core/member/version-gate.js';
import type { LogSwitch } from '../log/log-switch.js';
import { EngineChoice } from './engine-choice.js';

function choose(schema: number, body: object) {
  const gate = new VersionGate(
    () => schema,
    () => [],
  );
  const choice = new EngineChoice({ isClustered: false } as ThisMember, { gate } as Peers, {} as LogSwitch);
  return choice.of(ClusterPutSchema.parse({ server_name: 'one', enabled: true, ...body }));
}

const x_etcd = { endpoints: ['etcd.example'] };

test('etcd needs a finalized upgrade, and the embedded log does not', () => {
  expect(() => choose(18, { x_etcd })).toThrow(/Cannot keep the cluster log in etcd.*--finalize/);
  expect(choose(18, {})).toBeUndefined();
  expect(choose(19, { x_etcd })?.endpoints).toEqual(['https://etcd.example:2379']);
});

test('a joining server cannot choose the engine', () => {
  expect(() => choose(19, { x_etcd, cluster_token: 'token' })).toThrow('A joining server cannot choose etcd');
});
