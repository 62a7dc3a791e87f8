import { ScrollText } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Route, RouteLogEntry } from '@incus/api/ingress/route.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { formatBytes } from '../../text/format.js';
import { EqualCommand } from '../../ui/command.js';
import { Dialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { None } from '../../ui/values.js';

const ENTRIES = 200;
const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: 'short', timeStyle: 'medium' });

export function RouteLog({ route: { name, project } }: { readonly route: Route }): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const query = useApi<RouteLogEntry[]>(appendQuery('/1.0/x-route-log', { project, route: name, limit: ENTRIES }), { everyMs: 3000 });
  const requestOf = ({ method, host, path, problem }: RouteLogEntry): ReactNode => (
    <>
      <code className="route-path">{`${method} ${name.startsWith('*') ? host : ''}${path}`}</code>
      {problem && <div className="muted">{problem}</div>}
    </>
  );
  return (
    <Dialog title={`Latest requests of ${name}`} isWide>
      <Loaded query={query}>
        {(entries) => (
          <Card isFlush>
            <Table
              label="Requests"
              rows={entries.toReversed()}
              rowKey={(_, index) => String(index)}
              empty={<Empty icon={ScrollText} title="No requests yet" />}
              columns={[
                { title: 'Time', cell: ({ time }) => <time dateTime={time}>{TIME.format(new Date(time))}</time> },
                { title: 'Visitor', isMinor: true, cell: ({ client }) => client },
                { title: 'Request', cell: requestOf },
                { title: 'Status', isNumber: true, cell: ({ status }) => status || <None /> },
                { title: 'Size', isMinor: true, isNumber: true, cell: ({ bytes }) => formatBytes(bytes) },
                { title: 'Duration', isMinor: true, isNumber: true, cell: (entry) => `${entry.duration_ms} ms` },
                isClustered && { title: 'Member', isMinor: true, cell: ({ location }) => location },
              ]}
            />
          </Card>
        )}
      </Loaded>
      <EqualCommand command={incus('route', 'logs', name, projectFlag(project))} />
    </Dialog>
  );
}
