import { expect, test } from '@jest/globals';
import { ClusterPutSchema } from '@incus/api/cluster/cluster.schema.js';
import type { ThisMember } from '../../core/member/this-member.js';
import type { LogSwitch } from '../log/log-switch.js';
import { EngineChoice } from './engine-choice.js';

function choose(body: object) {
  const choice = new EngineChoice({ isClustered: false } as ThisMember, {} as LogSwitch);
  return choice.of(ClusterPutSchema.parse({ server_name: 'one', enabled: true, ...body }));
}

const x_etcd = { endpoints: ['etcd.example'] };

test('the embedded log is the default, and etcd gets its usual port', () => {
  expect(choose({})).toBeUndefined();
  expect(choose({ x_etcd })?.endpoints).toEqual(['https://etcd.example:2379']);
});

test('a joining server cannot choose the engine', () => {
  expect(() => choose({ x_etcd, cluster_token: 'token' })).toThrow('A joining server cannot choose etcd');
});
