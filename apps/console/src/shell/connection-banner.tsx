import type { ReactNode } from 'react';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { useCell } from '../api/cell.js';
import { isReachable } from '../api/live.js';
import { useApi } from '../api/queries.js';
import { useSession } from '../api/session.js';
import { Notice } from '../ui/notice.js';

/** Says when the member that serves this page does not answer, and offers the other members. */
export function ConnectionBanner(): ReactNode {
  const { server_name: name, server_clustered: isClustered } = useSession().server.environment;
  const members = useApi<ClusterMember[]>(isClustered ? '/1.0/cluster/members?recursion=1' : undefined, { refresh: 'actions' }).data ?? [];
  const others = members.filter(({ server_name, url }) => server_name !== name && url.startsWith('https://'));
  return (
    <div className="connection-banner" role="status">
      {!useCell(isReachable) && (
        <Notice tone="warning">
          <strong>{name} does not answer.</strong> This page shows what was known before, and continues when the server is back.
          {others.length > 0 && ' You can also log in at another member:'}
          {others.slice(0, 5).map(({ server_name, url }) => (
            <a key={server_name} className="other-member" href={`${url}${location.pathname}${location.search}`}>
              {server_name}
            </a>
          ))}
        </Notice>
      )}
    </div>
  );
}
