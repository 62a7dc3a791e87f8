import type { ReactNode } from 'react';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { instanceKey } from '../../api/instance-summaries.js';
import { typeName } from '../../text/format.js';
import { Link } from '../../ui/link.js';
import { Table } from '../../ui/table.js';
import { Status, Time } from '../../ui/values.js';
import { EXPIRY_COLUMN, hasDeadlines } from '../instances/expiry-column.js';

/** A plain table of instances, for pages that are about something else. */
export function InstanceRows({ rows, empty }: { readonly rows: readonly InstanceSummary[]; readonly empty: ReactNode }): ReactNode {
  return (
    <Table
      label="Instances"
      rows={rows}
      rowKey={instanceKey}
      empty={empty}
      columns={[
        {
          title: 'Name',
          sortBy: ({ name }) => name,
          cell: ({ name, project }) => <Link to={appendQuery(path`/instances/${name}`, { project })}>{name}</Link>,
        },
        { title: 'Status', sortBy: ({ status }) => status, cell: ({ status }) => <Status status={status} /> },
        rows.some(({ project }) => project !== rows[0]?.project) && {
          title: 'Project',
          sortBy: ({ project }) => project,
          cell: ({ project }) => project,
        },
        { title: 'Type', isMinor: true, cell: ({ type }) => typeName(type) },
        { title: 'Created', isMinor: true, cell: ({ created_at }) => <Time value={created_at} /> },
        hasDeadlines(rows) && EXPIRY_COLUMN,
      ]}
    />
  );
}
