import { Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { parseRawIdmap } from '@incus/api/values/raw-idmap.js';
import { listIsolatedMaps } from '@incus/db/repositories/instances/isolated-maps.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { isMissing } from '@incus/drivers/host/files/if-present.js';
import { readFileSync } from '@incus/drivers/host/lanes/blocking.js';
import { mergeRawIdmap } from './id-map-merge.js';
import { isPrivileged } from '../core/security-keys.js';
import { idmapOf } from './id-map-json.js';
import { type IdSpan, isolatedStart, ownSpan } from './isolated-ids.js';

/** The default of Incus for a host whose /etc/subuid and /etc/subgid have no entry for root. */
const DEFAULT_RANGE = { start: 1_000_000, count: 1_000_000_000 };
/** A Linux distribution needs at least this many IDs. */
export const COUNT_MIN = 65_536;

const BASE_KEY = 'volatile.idmap.base';

/** Whether a container has a range of IDs that it shares with no other container. */
export const isIsolated = (type: InstanceType, config: ConfigMap): boolean =>
  hasMap(type, config) && isTrue(config['security.idmap.isolated']);

/** A profile may set container keys for a VM, too, which has no ID map. */
const hasMap = (type: InstanceType, config: ConfigMap): boolean => INSTANCE_TYPES[type].sharesKernel && !isPrivileged(config);

/** The host IDs that containers on this member may use. As in Incus, a change of /etc/subuid needs a restart of the daemon. */
@Injectable()
export class IdMaps {
  private readonly uids = subordinateRange('/etc/subuid') ?? DEFAULT_RANGE;
  private readonly gids = subordinateRange('/etc/subgid') ?? DEFAULT_RANGE;

  /**
   * The ID map of an instance; empty for privileged containers and VMs. An isolated container gets its range at its first start. Before
   * that, this returns a range that it could get.
   * @throws Fault
   */
  of(type: InstanceType, config: ConfigMap): readonly IdRange[] {
    if (!hasMap(type, config)) return [];
    const { uids, gids } = this;
    if (uids.count < COUNT_MIN || gids.count < COUNT_MIN) {
      throw new Fault('internal', "System doesn't have a functional idmap setup");
    }
    return mergeRawIdmap(
      isIsolated(type, config) ? this.isolatedMap(config) : this.sharedMap(config),
      parseRawIdmap(config['raw.idmap'] ?? ''),
    );
  }

  /** The host UID of the instance's root user, which owns the directory of its volume. */
  rootUid(type: InstanceType, config: ConfigMap): number {
    return this.of(type, config).find((range) => range.kind !== 'gid' && range.containerId === 0)?.hostId ?? 0;
  }

  /**
   * The first host ID for an instance that is about to start; 0 unless it is isolated.
   * @param view The transaction that stores the result, so that one of two concurrent starts is retried.
   * @throws Fault `invalid` if not enough IDs are free
   */
  baseFor(view: View, instance: Pick<InstanceRecord, 'id' | 'nodeId' | 'type' | 'expandedConfig'>): number {
    const { id, nodeId, type, expandedConfig: config } = instance;
    if (!isIsolated(type, config)) return 0;
    const given = config['security.idmap.base'] ?? '';
    if (given !== '') return Number(given);
    const others = listIsolatedMaps(view, nodeId).filter((other) => other.instanceId !== id);
    const taken = others.map(({ base, map }) => ownSpan(base, idmapOf(map)));
    const start = isolatedStart(this.both(), isolatedCount(config), taken, Number(config[BASE_KEY] ?? '0'));
    if (start === undefined) throw notEnough();
    return start;
  }

  private isolatedMap(config: ConfigMap): IdRange[] {
    const range = this.both();
    const count = isolatedCount(config);
    const given = config['security.idmap.base'] ?? '';
    const hostId = given === '' ? isolatedStart(range, count, [], Number(config[BASE_KEY] ?? '0')) : Number(given);
    if (hostId === undefined) throw notEnough();
    // IDs outside this range belong to the host or its users.
    if (hostId < range.start || hostId + count > range.start + range.count)
      throw invalid(
        `Host ids ${hostId} to ${hostId + count - 1} (security.idmap.base) are outside the range for containers (/etc/subuid and /etc/subgid)`,
      );
    return [{ kind: 'both', containerId: 0, hostId, count }];
  }

  private sharedMap(config: ConfigMap): IdRange[] {
    const most = sizeOf(config) ?? Infinity;
    const [uids, gids] = [this.uids, this.gids].map(({ start, count }) => ({
      containerId: 0,
      hostId: start,
      count: Math.min(count, most),
    }));
    if (uids === undefined || gids === undefined) return [];
    if (uids.hostId === gids.hostId && uids.count === gids.count) return [{ kind: 'both', ...uids }];
    return [
      { kind: 'uid', ...uids },
      { kind: 'gid', ...gids },
    ];
  }

  /** The IDs that are available both as UIDs and as GIDs. */
  private both(): IdSpan {
    const start = Math.max(this.uids.start, this.gids.start);
    const end = Math.min(this.uids.start + this.uids.count, this.gids.start + this.gids.count);
    return { start, count: Math.max(0, end - start) };
  }
}

const notEnough = (): Fault => invalid('Not enough uid/gid available for the container');

/** `security.idmap.size`; undefined for the default size. */
function sizeOf(config: ConfigMap): number | undefined {
  const size = config['security.idmap.size'] ?? '';
  return size === '' || size === 'auto' ? undefined : Number(size);
}
const isolatedCount = (config: ConfigMap): number => sizeOf(config) ?? COUNT_MIN;

/** The largest range of root in a subordinate id file; undefined if it has none. */
export function subordinateRange(path: string): IdSpan | undefined {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    // With the default range instead of an unreadable file, containers could get the ids of a user of the host.
    if (!isMissing(error)) throw faultFrom(`Cannot read ${path}`, error);
    return undefined;
  }
  const ranges = text
    .split('\n')
    .map((line) => line.trim().split(':'))
    .filter(([user]) => user === 'root' || user === '0')
    .map(([, start, count]) => ({ start: Number(start), count: Number(count) }))
    .filter((range) => Number.isInteger(range.start) && Number.isInteger(range.count));
  if (ranges.length === 0) return undefined;
  return ranges.reduce((best, range) => (range.count > best.count ? range : best));
}
