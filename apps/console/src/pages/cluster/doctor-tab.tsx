import { RefreshCw } from 'lucide-react';
import type { ReactNode } from 'react';
import type { CheckStatus, HostCheck } from '@incus/api/host/doctor.js';
import { useApi } from '../../api/queries.js';
import { flag, incus } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { EqualCommand } from '../../ui/command.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Status, type Tone } from '../../ui/values.js';
import { type Host, hostUrl, targetOf } from './hosts.js';

const AREAS: Readonly<Record<HostCheck['area'], string>> = {
  vms: 'VMs',
  containers: 'Containers',
  networks: 'Networks',
  storage: 'Storage',
};

/** The worst first. */
const STATUSES: Readonly<Record<CheckStatus, { readonly text: string; readonly tone: Tone; readonly rank: number }>> = {
  error: { text: 'Error', tone: 'bad', rank: 0 },
  warning: { text: 'Warning', tone: 'warning', rank: 1 },
  ok: { text: 'OK', tone: 'good', rank: 2 },
};

export function DoctorTab({ host }: { readonly host: Host }): ReactNode {
  const query = useApi<HostCheck[]>(hostUrl(host, '/1.0/x-doctor'), { refresh: 'actions' });
  const again = (
    <Button isSmall icon={RefreshCw} isBusy={query.isFetching} onClick={() => void query.refetch()}>
      Check again
    </Button>
  );
  return (
    <Loaded query={query}>
      {(checks) => (
        <>
          <Summary checks={checks} />
          <Card title="Checks" actions={again} isFlush>
            <Table
              label="Checks"
              rows={checks.toSorted((a, b) => STATUSES[a.status].rank - STATUSES[b.status].rank)}
              rowKey={({ area, name }) => `${area} ${name}`}
              empty={null}
              columns={[
                {
                  title: 'Check',
                  width: '22%',
                  cell: ({ name, area, status }) => (
                    <>
                      <Status status={STATUSES[status].text} tone={STATUSES[status].tone} />
                      <div className="hint">
                        {AREAS[area]}: {name}
                      </div>
                    </>
                  ),
                },
                {
                  title: 'Finding and remedy',
                  cell: ({ detail, advice }) => (
                    <div className="host-text">
                      {detail}
                      <div className="muted">{advice}</div>
                    </div>
                  ),
                },
              ]}
            />
          </Card>
          <EqualCommand command={incus('admin', 'doctor', flag('target', targetOf(host)))} />
        </>
      )}
    </Loaded>
  );
}

function Summary({ checks }: { readonly checks: readonly HostCheck[] }): ReactNode {
  const count = (wanted: CheckStatus): number => checks.filter(({ status }) => status === wanted).length;
  if (count('error') > 0) return <Notice tone="bad">The host lacks {countOf(count('error'), 'thing')} that this server needs.</Notice>;
  return (
    <Notice tone="good">
      The host has all that this server needs.{count('warning') > 0 && ` It lacks ${countOf(count('warning'), 'optional feature')}.`}
    </Notice>
  );
}
