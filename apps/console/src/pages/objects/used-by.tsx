import { Unlink } from 'lucide-react';
import type { ReactNode } from 'react';
import { useSession } from '../../api/session.js';
import { sentenceOf } from '../../text/format.js';
import { Dialog } from '../../ui/dialog.js';
import { EntityLink } from '../../ui/link.js';
import { Empty } from '../../ui/notice.js';
import type { Column } from '../../ui/table.js';
import { None } from '../../ui/values.js';
import { ObjectList } from './object-list.js';
import { countsOf, usersOf } from './users.js';

const NAMED_MAX = 10;

export const USED_BY_COLUMN: Column<{ readonly used_by: readonly string[] }> = {
  title: 'Used by',
  isMinor: true,
  sortBy: ({ used_by }) => used_by.length,
  cell: ({ used_by }) => countsOf(usersOf(used_by)).join(', ') || <None />,
};

interface UsedByProps {
  readonly urls: readonly string[];
  readonly label?: string;
  /** The title of an empty list. */
  readonly none: string;
  /** How something comes to be in this list. */
  readonly children: ReactNode;
}

export function UsedBy({ urls, label = 'Used by', none, children }: UsedByProps): ReactNode {
  const { project: current } = useSession();
  const users = usersOf(urls);
  return (
    <ObjectList
      label={label}
      rows={users}
      rowKey={({ url }) => url}
      textOf={({ name, kind, project }) => `${name} ${kind} ${project}`}
      empty={
        <Empty icon={Unlink} title={none}>
          {children}
        </Empty>
      }
      columns={[
        { title: 'Name', sortBy: ({ name }) => name, cell: ({ url }) => <EntityLink url={url} /> },
        { title: 'Kind', sortBy: ({ kind }) => kind, cell: ({ kind }) => sentenceOf(kind) },
        users.some(({ project }) => project !== current) && {
          title: 'Project',
          sortBy: ({ project }) => project,
          cell: ({ project }) => project,
        },
      ]}
    />
  );
}

/** Shown instead of a form that the server would refuse. @param children What to do first. */
export function InUse({ name, urls, children }: { readonly name: string } & Pick<UsedByProps, 'urls' | 'children'>): ReactNode {
  const { project: current } = useSession();
  const users = usersOf(urls);
  return (
    <Dialog title={`${name} is in use`}>
      <p>{children}</p>
      <ul>
        {users.slice(0, NAMED_MAX).map(({ url, kind, project }) => (
          <li key={url}>
            {sentenceOf(kind)} <EntityLink url={url} /> {project !== current && <span className="muted">in the project {project}</span>}
          </li>
        ))}
        {users.length > NAMED_MAX && <li>and {users.length - NAMED_MAX} more</li>}
      </ul>
    </Dialog>
  );
}
