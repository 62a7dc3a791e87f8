import type { ReactNode } from 'react';
import { usePathParameters } from '../../api/location.js';
import { useMay } from '../../api/session.js';
import { ButtonLink } from '../../ui/button.js';
import { Notice } from '../../ui/notice.js';
import { Page, Tabs } from '../../ui/page.js';
import { CertificatesTab } from './certificates-tab.js';
import { GroupsTab } from './groups-tab.js';
import { LoginsCard } from './logins-card.js';
import { PasskeysCard } from './passkeys-card.js';
import { TokensTab } from './tokens-tab.js';

const GROUPS = { id: '', title: 'Groups', manual: 'access/identity#roles', content: <GroupsTab /> };
const TABS = [
  GROUPS,
  { id: 'tokens', title: 'API tokens', manual: 'access/identity#api-tokens', content: <TokensTab /> },
  { id: 'certificates', title: 'Certificates', manual: 'access/security', content: <CertificatesTab /> },
  { id: 'logins', title: 'Logins', manual: 'access/browser-login', content: <LoginsCard /> },
  { id: 'passkeys', title: 'Passkeys', manual: 'access/browser-login#passkeys', content: <PasskeysCard /> },
];

export function AccessPage(): ReactNode {
  const { tab } = usePathParameters('tab');
  const current = TABS.find(({ id }) => id === tab) ?? GROUPS;
  return (
    <Page title="Access" manual={current.manual}>
      {useMay()('server', 'can_edit') ? (
        <>
          <Tabs base="/access" current={current.id} tabs={TABS} />
          {current.content}
        </>
      ) : (
        <Notice action={<ButtonLink to="/account">Your account</ButtonLink>}>Only administrators manage the access of others.</Notice>
      )}
    </Page>
  );
}
