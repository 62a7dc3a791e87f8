import type { ReactNode } from 'react';
import type { StoragePoolState } from '@incus/api/storage/storage-pool.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { usePoolAbilities } from '../../api/drivers.js';
import { useApi } from '../../api/queries.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { countOf, formatBytes } from '../../text/format.js';
import { Link } from '../../ui/link.js';
import { Meter } from '../../ui/values.js';
import { useServers } from '../objects/member-fields.js';
import type { Pool } from './storage.js';

/** A row of the list asks this many members. The pool's page asks all. */
const IN_A_ROW_MAX = 5;

/** How full a pool is; in a cluster, on each member. */
export function PoolUsage({ pool, isInRow }: { readonly pool: Pool; readonly isInRow?: boolean }): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const members = useServers().filter(({ server_name }) => pool.locations.includes(server_name));
  const { data: can, error } = usePoolAbilities(pool.name);
  if (can === undefined) return <span className="hint">{error?.message}</span>;
  if (!can.volumes) return <span className="hint">Only buckets</span>;
  if (!isClustered || can.shared) return <Usage pool={pool.name} hidesLabel={isInRow === true} />;
  const shown = isInRow ? members.slice(0, IN_A_ROW_MAX) : members;
  return (
    <div className={isInRow ? 'pool-usage' : 'pool-usage spread'}>
      {shown.map(({ server_name: member, status }) =>
        status === 'Offline' ? (
          <span key={member} className="hint">
            {member} is offline
          </span>
        ) : (
          <Usage key={member} pool={pool.name} member={member} hidesLabel={false} />
        ),
      )}
      {shown.length < members.length && (
        <Link to={path`/storage/${pool.name}`}>{countOf(members.length - shown.length, 'more member')}</Link>
      )}
    </div>
  );
}

function Usage({ pool, member, hidesLabel }: { readonly pool: string; readonly member?: string; readonly hidesLabel: boolean }): ReactNode {
  const url = useProjectUrl()(appendQuery(path`/1.0/storage-pools/${pool}/resources`, { target: member }));
  const { data, error } = useApi<StoragePoolState>(url, { refresh: 'actions', everyMs: 15_000 });
  if (data === undefined || error !== null) return <span className="hint">{[member, error?.message].filter(Boolean).join(': ')}</span>;
  return (
    <Meter label={member ?? 'Space'} used={data.space.used ?? 0} total={data.space.total} format={formatBytes} hidesLabel={hidesLabel} />
  );
}
