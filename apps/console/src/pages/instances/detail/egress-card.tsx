import { Pencil, ShieldCheck } from 'lucide-react';
import type { ReactNode } from 'react';
import { EGRESS_REASONS, type EgressEntry, egressEntriesOf, type InstanceEgress, refusedService } from '@incus/api/instances/egress.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { useApi } from '../../../api/queries.js';
import { Button } from '../../../ui/button.js';
import { openDialog } from '../../../ui/dialog.js';
import { Empty, Notice, Problem } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { Table } from '../../../ui/table.js';
import { Facts, Time } from '../../../ui/values.js';
import { instanceUrl, isRunning } from '../power.js';
import { InstanceKeysDialog } from './instance-keys.js';
import { useIsLost } from './lost-member.js';
import type { TabProps } from './tab.js';

const HINTS = { [EGRESS_KEY]: 'Such as registry.npmjs.org, *.debian.org, github.com:22. With none, nothing is allowed.' };

/** Shown for an instance that has an allow list. */
export function EgressCard({ instance, may }: TabProps): ReactNode {
  const isOffered = may('instance', 'can_access_console');
  const { data: egress, error } = useApi<InstanceEgress>(
    useIsLost(instance) || !isOffered ? undefined : instanceUrl(instance, '/x-egress'),
    {
      everyMs: isRunning(instance) ? 10_000 : undefined,
    },
  );
  if (!egress?.limited) return instance.expanded_config?.[EGRESS_KEY] ? <Problem error={error} /> : null;
  const dialog = <InstanceKeysDialog title={`Allowed names of ${instance.name}`} instance={instance} hints={HINTS} />;
  const edit = may('instance', 'can_edit') && (
    <Button isSmall icon={Pencil} aria-label="Edit allowed names" onClick={() => openDialog(dialog)}>
      Edit
    </Button>
  );
  const entries = egressEntriesOf(egress);
  const facts = {
    Allowed: egress.allowed.join(', ') || 'Nothing',
    "Beyond the project's list": egress.beyond_project.length > 0 && egress.beyond_project.join(', '),
    'Dropped packets': egress.dropped_packets > 0 && `${egress.dropped_packets} to neighbours or by IPv6`,
  };
  return (
    <>
      {egress.error !== '' && <Notice tone="warning">{egress.error}</Notice>}
      <Card title="Outgoing connections" actions={edit}>
        <Facts facts={facts} />
      </Card>
      {(isRunning(instance) || entries.length > 0) && <Refusals refused={entries} />}
    </>
  );
}

const Refusals = ({ refused }: { readonly refused: readonly EgressEntry[] }): ReactNode => (
  <Card title="Refused connections" isFlush>
    <Table
      label="Refused connections"
      rows={refused}
      rowKey={(refusal) => String(refused.indexOf(refusal))}
      empty={<Empty icon={ShieldCheck} title="No name or address was refused since the start" />}
      columns={[
        { title: 'Destination', cell: ({ destination }) => <span className="refused-name">{destination}</span> },
        { title: 'Port', cell: refusedService },
        { title: 'Reason', cell: ({ reason }) => EGRESS_REASONS[reason] },
        { title: 'Count', isMinor: true, isNumber: true, cell: ({ count }) => count },
        { title: 'Last', isMinor: true, cell: ({ last_at }) => <Time value={last_at} /> },
      ]}
    />
  </Card>
);
