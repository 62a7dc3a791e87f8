import { ArrowDown, ArrowUp } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { compareNames } from '../text/format.js';
import { Button } from './button.js';

export interface Column<Row> {
  /** `Actions` is shown only to screen readers, and its cells are at the right edge. */
  readonly title: string;
  readonly cell: (row: Row) => ReactNode;
  /** Makes the column sortable. */
  readonly sortBy?: (row: Row) => string | number;
  /** Left out on a phone. */
  readonly isMinor?: boolean;
  readonly isNumber?: boolean;
  readonly width?: string;
}

export interface Order {
  readonly title: string;
  readonly isDescending: boolean;
}

const ROWS_AT_ONCE = 200;

export function sorted<Row>(rows: readonly Row[], sortBy: Column<Row>['sortBy'], isDescending: boolean): readonly Row[] {
  if (sortBy === undefined) return rows;
  const compare = (a: string | number, b: string | number): number => (typeof a === 'number' ? a - Number(b) : compareNames(a, String(b)));
  return rows.toSorted((a, b) => (isDescending ? -1 : 1) * compare(sortBy(a), sortBy(b)));
}

export const cellClass = ({ title, isMinor, isNumber }: Omit<Column<never>, 'cell'>): string | undefined =>
  [isMinor && 'minor', isNumber && 'number', title === 'Actions' && 'actions'].filter(Boolean).join(' ') || undefined;

interface HeadingProps {
  readonly column: Column<never>;
  readonly order: Order | undefined;
  readonly onOrder: (order: Order) => void;
}

export function ColumnHeading({ column, order, onOrder }: HeadingProps): ReactNode {
  const { title, sortBy, width } = column;
  const isDescending = order?.title === title ? order.isDescending : undefined;
  const Arrow = isDescending ? ArrowDown : ArrowUp;
  const direction = isDescending ? 'descending' : 'ascending';
  return (
    <th scope="col" className={cellClass(column)} style={{ width }} aria-sort={isDescending === undefined ? undefined : direction}>
      {sortBy === undefined ? (
        <span className={title === 'Actions' ? 'visually-hidden' : undefined}>{title}</span>
      ) : (
        <button type="button" onClick={() => onOrder({ title, isDescending: isDescending === false })}>
          {title}
          {isDescending !== undefined && <Arrow aria-hidden />}
        </button>
      )}
    </th>
  );
}

interface TableProps<Row> {
  readonly label: string;
  /** Entries that are false are left out. If the first column is sortable, the rows start sorted by it. */
  readonly columns: readonly (Column<Row> | false)[];
  readonly rows: readonly Row[];
  readonly rowKey: (row: Row, index: number) => string;
  /** Shown instead of a table without rows. */
  readonly empty: ReactNode;
}

/** Put it into `<Card isFlush>`. */
export function Table<Row>({ label, columns: all, rows, rowKey, empty }: TableProps<Row>): ReactNode {
  const columns = all.filter((column) => column !== false);
  const [order, setOrder] = useState<Order | undefined>(columns[0]?.sortBy && { title: columns[0].title, isDescending: false });
  const [limit, setLimit] = useState(ROWS_AT_ONCE);
  if (rows.length === 0) return empty;
  const shown = sorted(rows, columns.find(({ title }) => title === order?.title)?.sortBy, order?.isDescending ?? false).slice(0, limit);
  return (
    <div className="table-frame" tabIndex={0} role="group" aria-label={label}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <ColumnHeading key={column.title} column={column} order={order} onOrder={setOrder} />
            ))}
          </tr>
        </thead>
        <tbody>
          {shown.map((row, index) => (
            <tr key={rowKey(row, index)}>
              {columns.map((column) => (
                <td key={column.title} className={cellClass(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > limit && (
        <div className="table-more">
          <span className="muted">
            {limit} of {rows.length.toLocaleString('en')}
          </span>
          <Button isSmall onClick={() => setLimit(limit * 2)}>
            Show more
          </Button>
        </div>
      )}
    </div>
  );
}
