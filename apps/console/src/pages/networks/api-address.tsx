import { type ReactNode, useState } from 'react';
import type { Server } from '@incus/api/server/server.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';
import { Card } from '../../ui/page.js';
import { Facts } from '../../ui/values.js';
import { Holder, useFloatingAddresses } from './listen-address.js';

const KEY = 'core.https_floating_address';

/** The floating address of the API and the console, for administrators of a cluster. */
export function ApiAddress(): ReactNode {
  const config = useApi<Server>('/1.0').data?.config;
  const address = config?.[KEY] ?? '';
  const held = useFloatingAddresses(address !== '');
  if (config === undefined) return null;
  const edit = (
    <Button isSmall onClick={() => openDialog(<Edit before={address} />)}>
      {address === '' ? 'Set address' : 'Change address'}
    </Button>
  );
  return (
    <Card title="Floating address of the console" actions={edit}>
      {address === '' ? (
        <p className="muted">None. With one, the console and the API stay at the same address when a member fails.</p>
      ) : (
        <Facts facts={{ Address: address, 'Held by': held && <Holder held={held.find((one) => one.address === address)} /> }} />
      )}
    </Card>
  );
}

function Edit({ before }: { readonly before: string }): ReactNode {
  const [typed, setAddress] = useState(before);
  const address = typed.trim();
  return (
    <FormDialog
      title="Floating address of the console"
      submitLabel="Save"
      isIncomplete={address === before}
      command={incus('config', 'set', `${KEY}=${address}`)}
      onSubmit={() => request('PATCH', '/1.0', { config: { [KEY]: address } })}
    >
      <TextField
        label="Address"
        placeholder="None"
        hint="A free address of the members' LAN, outside the range of your DHCP server."
        value={typed}
        onChange={setAddress}
        autoFocus
      />
      {before !== '' && <p className="muted">Browsers and clients that use {before} lose their connection.</p>}
    </FormDialog>
  );
}
