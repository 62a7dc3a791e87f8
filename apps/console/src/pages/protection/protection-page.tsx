import type { ReactNode } from 'react';
import { usePathParameters } from '../../api/location.js';
import { useMay } from '../../api/session.js';
import { Page } from '../../ui/page.js';
import { Sections } from '../objects/object-page.js';
import { NotificationsTab } from './notifications-tab.js';
import { StatusTab } from './status-tab.js';
import './protection.css';

export function ProtectionPage(): ReactNode {
  const { tab } = usePathParameters('tab');
  const isAdministrator = useMay()('server', 'can_edit');
  return (
    <Page title="Protection" manual={tab === 'notifications' ? 'clusters/notifications' : 'protection/status'}>
      <Sections
        base="/protection"
        current={tab}
        tabs={[
          { id: '', title: 'Status', content: <StatusTab /> },
          { id: 'notifications', title: 'Notifications', isHidden: !isAdministrator, content: <NotificationsTab /> },
        ]}
      />
    </Page>
  );
}
