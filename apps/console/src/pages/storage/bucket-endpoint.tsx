import { type ReactNode, useState } from 'react';
import type { StorageBucket } from '@incus/api/storage/storage-bucket.js';
import { appendQuery } from '@incus/client/calls.js';
import { request } from '../../api/requests.js';
import { useMay, useMembers, useSession } from '../../api/session.js';
import { flag, incus } from '../../text/commands.js';
import { Button, CopyButton } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Facts } from '../../ui/values.js';
import { endpointOf } from './bucket.js';

const ADDRESS_KEY = 'core.storage_buckets_address';

export const Copyable = ({ text, label }: { readonly text: string; readonly label: string }): ReactNode => (
  <span className="copyable">
    <code>{text}</code>
    <CopyButton text={text} label={label} />
  </span>
);

/** How S3 clients reach a bucket, or the way to turn the S3 server on. */
export function BucketEndpoint({ bucket, member }: { readonly bucket: StorageBucket; readonly member: string | undefined }): ReactNode {
  const memberUrl = useMembers().find(({ server_name }) => server_name === member)?.url;
  const isAdministrator = useMay()('server', 'can_edit');
  const endpoint = endpointOf(bucket, new URL(memberUrl ?? location.href).hostname);
  if (endpoint === undefined)
    return (
      <Notice tone="warning" action={isAdministrator && <Button onClick={() => openDialog(<TurnOn member={member} />)}>Turn on S3</Button>}>
        <strong>The S3 server is off{member && ` on ${member}`}, so no client can reach this bucket.</strong>
        {!isAdministrator && ' Ask an administrator to turn it on.'}
      </Notice>
    );
  return (
    <Card title="For S3 clients">
      <Facts
        facts={{
          Endpoint: <Copyable text={endpoint.url} label="Copy the endpoint" />,
          Bucket: <Copyable text={endpoint.bucket} label="Copy the name" />,
          Addressing: 'Path style',
        }}
      />
    </Card>
  );
}

function TurnOn({ member }: { readonly member: string | undefined }): ReactNode {
  const { server_name: own, addresses } = useSession().server.environment;
  const hosts = member === undefined || member === own ? [...new Set(addresses.map((one) => one.replace(/:\d+$/, '')))] : [];
  const [host, setHost] = useState('');
  const [port, setPort] = useState('9000');
  const address = `${host}:${port}`;
  return (
    <FormDialog
      title={member === undefined ? 'Turn on S3' : `Turn on S3 on ${member}`}
      submitLabel="Turn on"
      command={incus('config', 'set', `${ADDRESS_KEY}=${address}`, flag('target', member))}
      onSubmit={() => request('PATCH', appendQuery('/1.0', { target: member }), { config: { [ADDRESS_KEY]: address } })}
    >
      <p>The server then serves all its buckets over HTTPS, with the certificate of the API. Each request needs a key of its bucket.</p>
      <div className="field-row">
        <Select label="Address" options={[{ value: '', label: 'All addresses' }, ...hosts]} value={host} onChange={setHost} />
        <TextField label="Port" value={port} onChange={setPort} required inputMode="numeric" pattern="[1-9][0-9]{0,4}" />
      </div>
    </FormDialog>
  );
}
