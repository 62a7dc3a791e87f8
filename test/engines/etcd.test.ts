import { afterAll, beforeAll } from '@jest/globals';
import { hasEtcd, TestEtcd } from '../fixtures/etcd.js';
import { describeIf } from '../fixtures/skip.js';
import { EtcdGroup, SHORT_LOG } from './etcd-engine.js';
import { replicatedLogSuite } from './replicated-log.suite.js';

describeIf(hasEtcd(), 'needs etcd')('with a real etcd', () => {
  let etcd: TestEtcd;
  beforeAll(async () => {
    etcd = await TestEtcd.start();
  });
  afterAll(() => etcd.dispose());

  replicatedLogSuite({ name: 'etcd', commandBytesMax: SHORT_LOG.commandBytesMax, open: () => EtcdGroup.open(etcd) });
});
