import { Compass } from 'lucide-react';
import type { ReactNode } from 'react';
import { messageOf } from '../text/format.js';
import { Button, ButtonLink } from '../ui/button.js';
import { Empty, Notice } from '../ui/notice.js';
import { Card, Page } from '../ui/page.js';

export const NotFound = (): ReactNode => (
  <Page title="Page not found">
    <Card>
      <Empty icon={Compass} title="The console has no page at this address" action={<ButtonLink to="/">Go to the overview</ButtonLink>} />
    </Card>
  </Page>
);

/** A page threw an error. */
export const Broken = ({ error }: { readonly error: unknown }): ReactNode => (
  <Page title="This page failed">
    <Notice tone="bad" action={<Button onClick={() => location.reload()}>Reload</Button>}>
      {messageOf(error)}
    </Notice>
  </Page>
);
