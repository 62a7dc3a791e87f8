import { type ReactNode, Suspense } from 'react';
import { useMay } from '../../api/session.js';
import { isSilent } from '../../text/members.js';
import { lazyComponent } from '../../ui/lazy.js';
import { Empty, Loading } from '../../ui/notice.js';
import { Card, type Tab } from '../../ui/page.js';
import type { Host } from './hosts.js';

const TABS = [
  { id: 'disks', title: 'Disks', Content: lazyComponent(async () => (await import('./disks-tab.js')).DisksTab) },
  { id: 'nics', title: 'NICs', Content: lazyComponent(async () => (await import('./nics-tab.js')).NicsTab) },
  { id: 'log', title: 'Log', Content: lazyComponent(async () => (await import('./log-tab.js')).LogTab) },
  { id: 'doctor', title: 'Doctor', Content: lazyComponent(async () => (await import('./doctor-tab.js')).DoctorTab) },
];

/** The tabs about the host of a member or a single server. Only administrators have them. */
export const useHostTabs = (): readonly Tab[] => (useMay()('server', 'can_edit') ? TABS : []);

/** Nothing for a different tab. */
export function HostTab({ host, tab }: { readonly host: Host; readonly tab: string }): ReactNode {
  const Content = TABS.find(({ id }) => id === tab)?.Content;
  if (Content === undefined) return null;
  if (isSilent(host))
    return (
      <Card>
        <Empty title={`${host.server_name} does not answer`}>Only the member itself can show this.</Empty>
      </Card>
    );
  return (
    <Suspense fallback={<Loading />}>
      <Content key={host.server_name} host={host} />
    </Suspense>
  );
}
