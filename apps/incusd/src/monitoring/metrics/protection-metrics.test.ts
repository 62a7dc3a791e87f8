import { expect, test } from '@jest/globals';
import { pino } from 'pino';
import type { ProtectionService } from '../../protection/status/protection.service.js';
import { ProtectionMetrics } from './protection-metrics.js';

test('the series of a restricted caller do not tell whether a failover target has a host path', async () => {
  const recent = async (seesHosts: boolean): Promise<object> => {
    const failover = { status: seesHosts ? 'blocked' : 'automatic', loses_seconds: null };
    return { objects: [{ type: 'instance', project: 'web', name: 'c1', failover, restores: [] }] };
  };
  const metrics = new ProtectionMetrics({ recent } as unknown as ProtectionService, pino({ level: 'silent' }));
  const possible = async (allowed?: ReadonlySet<string>): Promise<string | undefined> =>
    /^incus_protection_failover_possible\{.*\} (\d)$/m.exec(await metrics.text(allowed))?.[1];
  expect([await possible(), await possible(new Set(['web'])), await possible()]).toEqual(['0', '1', '0']);
});
