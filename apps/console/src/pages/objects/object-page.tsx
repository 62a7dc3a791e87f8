import type { UseQueryResult } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { ApiError } from '@incus/client/api-error.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card, Page, type Tab, Tabs } from '../../ui/page.js';

interface ObjectPageProps<T> {
  readonly title: string;
  readonly parent: { readonly title: string; readonly to: string };
  readonly query: UseQueryResult<T>;
  /** The whole page, once the object is there. */
  readonly children: (object: T) => ReactNode;
}

/** Keeps the title and the way back while an object loads, and when it is missing or gone. */
export function ObjectPage<T>({ title, parent, query, children }: ObjectPageProps<T>): ReactNode {
  const isRefused = query.error instanceof ApiError && query.error.status < 500;
  if (query.data !== undefined && !isRefused) return <Loaded query={query}>{children}</Loaded>;
  return (
    <Page title={title} parent={parent}>
      <Loaded query={query}>{() => null}</Loaded>
    </Page>
  );
}

interface SectionsProps {
  readonly base: string;
  readonly current: string;
  readonly tabs: readonly (Tab & { readonly content: ReactNode })[];
}

/** Tabs, and the content of the current one. */
export function Sections({ base, current, tabs }: SectionsProps): ReactNode {
  const shown = tabs.find(({ id, isHidden }) => id === current && !isHidden);
  return (
    <>
      <Tabs base={base} current={current} tabs={tabs} />
      <div key={current} className="stack">
        {shown?.content ?? (
          <Card>
            <Empty title="This page does not exist" />
          </Card>
        )}
      </div>
    </>
  );
}
