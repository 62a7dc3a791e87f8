import { useWindowVirtualizer } from '@tanstack/react-virtual';
import { Box, Monitor, SquareTerminal, Trash2 } from 'lucide-react';
import { type ReactNode, useLayoutEffect, useMemo, useRef, useState } from 'react';
import type { InstanceGlance, InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { instanceKey } from '../../../api/instance-summaries.js';
import { useNavigate } from '../../../api/location.js';
import { useMay, useSession } from '../../../api/session.js';
import { Sparkline } from '../../../charts/sparkline.js';
import { formatBytes, formatCpu, typeName } from '../../../text/format.js';
import { openDialog } from '../../../ui/dialog.js';
import { Link } from '../../../ui/link.js';
import { Menu } from '../../../ui/menu.js';
import { cellClass, type Column, ColumnHeading, type Order, sorted } from '../../../ui/table.js';
import { None, Status } from '../../../ui/values.js';
import { ConfirmDelete } from '../confirmations.js';
import { EXPIRY_COLUMN, expiryOrder, hasDeadlines } from '../expiry-column.js';
import { shownStatus } from '../health.js';
import { instancePage, isRunning, POWER, type PowerAction } from '../power.js';
import { useGlances } from './use-glances.js';
import { Tag } from '../tags.js';
import { FirstLine } from '../../../ui/markdown.js';

/** As in `.instances-table td`. */
const ROW_HEIGHT = 52;

const SORT_BY: Readonly<Record<string, (row: InstanceSummary) => string | number>> = {
  Name: ({ name }) => name,
  Status: shownStatus,
  Project: ({ project }) => project,
  Member: ({ location }) => location,
  Expires: expiryOrder,
};

interface Ordering {
  readonly order: Order;
  readonly onOrder: (order: Order) => void;
}

/** Sorts before the search filters, so that typing does not sort thousands of rows again. */
export function useOrdered(rows: readonly InstanceSummary[]): Ordering & { readonly ordered: readonly InstanceSummary[] } {
  const [order, onOrder] = useState<Order>({ title: 'Name', isDescending: false });
  const ordered = useMemo(() => {
    const byName = sorted(rows, SORT_BY['Name'], order.title === 'Name' && order.isDescending);
    return order.title === 'Name' ? byName : sorted(byName, SORT_BY[order.title], order.isDescending);
  }, [rows, order]);
  return { ordered, order, onOrder };
}

interface InstancesTableProps extends Ordering {
  readonly rows: readonly InstanceSummary[];
  readonly hasProjects: boolean;
  readonly ticked: ReadonlySet<string>;
  readonly onTick: (keys: ReadonlySet<string>) => void;
  readonly onPower: (action: PowerAction, row: InstanceSummary) => void;
}

/** Draws only the rows on the screen. */
export function InstancesTable({ rows, hasProjects, order, onOrder, ticked, onTick, onPower }: InstancesTableProps): ReactNode {
  const body = useRef<HTMLTableSectionElement>(null);
  const [top, setTop] = useState(0);
  useLayoutEffect(() => setTop(Math.round((body.current?.getBoundingClientRect().top ?? 0) + scrollY)), [ticked]);
  const window = useWindowVirtualizer({ count: rows.length, estimateSize: () => ROW_HEIGHT, overscan: 6, scrollMargin: top });
  const indexes = window.getVirtualItems().map(({ index }) => index);
  const [first = 0, end] = [indexes[0], (indexes.at(-1) ?? -1) + 1];
  const visible = rows.slice(first, end);
  const glances = useGlances(visible);
  const hasExpiry = useMemo(() => hasDeadlines(rows), [rows]);
  const columns = useColumns({ hasProjects, hasExpiry }, (row) => (isRunning(row) ? glances?.get(instanceKey(row)) : undefined), onPower);
  const canSelect = useMay()('instance', 'can_update_state');
  const isAllTicked = ticked.size >= rows.length && rows.every((row) => ticked.has(instanceKey(row)));
  const toggle = (key: string): void => onTick(new Set(ticked.has(key) ? [...ticked].filter((other) => other !== key) : [...ticked, key]));
  const gap = (count: number): ReactNode => count > 0 && <tr aria-hidden style={{ height: count * ROW_HEIGHT }} />;

  return (
    <table className="instances-table" aria-label="Instances" aria-rowcount={rows.length + 1}>
      <thead>
        <tr aria-rowindex={1}>
          {canSelect && (
            <th scope="col" className="tick">
              <input
                type="checkbox"
                aria-label="Select all"
                checked={isAllTicked}
                onChange={() => onTick(new Set(isAllTicked ? [] : rows.map(instanceKey)))}
              />
            </th>
          )}
          {columns.map((column) => (
            <ColumnHeading key={column.title} column={{ ...column, sortBy: SORT_BY[column.title] }} order={order} onOrder={onOrder} />
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        {gap(first)}
        {visible.map((row, index) => (
          <tr key={instanceKey(row)} aria-rowindex={first + index + 2} className={ticked.has(instanceKey(row)) ? 'ticked' : undefined}>
            {canSelect && (
              <td className="tick">
                <input
                  type="checkbox"
                  aria-label={`Select ${row.name}`}
                  checked={ticked.has(instanceKey(row))}
                  onChange={() => toggle(instanceKey(row))}
                />
              </td>
            )}
            {columns.map((column) => (
              <td key={column.title} className={cellClass(column)}>
                {column.cell(row)}
              </td>
            ))}
          </tr>
        ))}
        {gap(rows.length - end)}
      </tbody>
    </table>
  );
}

function useColumns(
  { hasProjects, hasExpiry }: { readonly hasProjects: boolean; readonly hasExpiry: boolean },
  glanceOf: (row: InstanceSummary) => InstanceGlance | undefined,
  onPower: InstancesTableProps['onPower'],
): Column<InstanceSummary>[] {
  const { server_clustered: isClustered } = useSession().server.environment;
  // With all columns, a laptop has no room for the names.
  const isCrowded = hasExpiry && hasProjects && isClustered;
  const columns: (Column<InstanceSummary> | false)[] = [
    { title: 'Name', cell: (row) => <NameCell row={row} /> },
    {
      title: 'Status',
      width: '150px',
      cell: (row) => <Status status={shownStatus(row)} tone={row.failure === undefined ? undefined : 'bad'} />,
    },
    hasExpiry && EXPIRY_COLUMN,
    hasProjects && { title: 'Project', width: '11%', isMinor: true, cell: ({ project }) => project },
    isClustered && { title: 'Member', width: '11%', isMinor: true, cell: ({ location }) => location },
    { title: 'Address', width: '16%', isMinor: true, cell: (row) => <AddressCell addresses={glanceOf(row)?.addresses ?? []} /> },
    !isCrowded && { title: 'CPU', width: '172px', isMinor: true, cell: (row) => <CpuCell cpu={glanceOf(row)?.cpu} /> },
    {
      title: 'Memory',
      width: '96px',
      isMinor: true,
      isNumber: true,
      cell: (row) => (glanceOf(row)?.memory ? formatBytes(glanceOf(row)?.memory ?? 0) : <None />),
    },
    { title: 'Actions', width: '52px', cell: (row) => <RowMenu row={row} onPower={onPower} /> },
  ];
  return columns.filter((column) => column !== false);
}

function NameCell({ row }: { readonly row: InstanceSummary }): ReactNode {
  const Icon = row.type === 'virtual-machine' ? Monitor : Box;
  return (
    <div className="instance-name">
      <Icon role="img" aria-label={typeName(row.type)} />
      <div>
        <Link to={instancePage(row)}>{row.name}</Link>
        {row.tags?.map((tag) => (
          <Tag key={tag} tag={tag} />
        ))}
        <FirstLine text={row.description || row.image || typeName(row.type)} />
      </div>
    </div>
  );
}

const AddressCell = ({ addresses }: { readonly addresses: readonly string[] }): ReactNode =>
  addresses.length === 0 ? <None /> : <span title={addresses.join('\n')}>{addresses[0]}</span>;

function CpuCell({ cpu }: { readonly cpu: InstanceGlance['cpu'] | undefined }): ReactNode {
  const latest = cpu?.findLast((value) => value !== null);
  if (cpu === undefined || latest === undefined) return <None />;
  return (
    <span className="cpu-cell">
      <Sparkline values={cpu} least={0.1} />
      {formatCpu(latest)}
    </span>
  );
}

function RowMenu({ row, onPower }: { readonly row: InstanceSummary } & Pick<InstancesTableProps, 'onPower'>): ReactNode {
  const may = useMay(undefined, row.project);
  const navigate = useNavigate();
  const actions: readonly PowerAction[] = may('instance', 'can_update_state') ? Object.values(POWER) : [];
  return (
    <Menu
      label={`Actions for ${row.name}`}
      entries={[
        isRunning(row) &&
          may('instance', 'can_exec') && {
            label: 'Terminal',
            icon: SquareTerminal,
            onAction: () => navigate(instancePage(row, 'terminal')),
          },
        ...actions.map(
          (action) => action.appliesTo(row) && { label: action.label, icon: action.icon, onAction: () => onPower(action, row) },
        ),
        may('instance', 'can_edit') && {
          label: 'Delete',
          icon: Trash2,
          isDanger: true,
          onAction: () => openDialog(<ConfirmDelete instances={[row]} />),
        },
      ]}
    />
  );
}
