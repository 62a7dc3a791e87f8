import { Plus, X } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { NetworkForward, NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import type { NetworkLease } from '@incus/api/networks/network.js';
import { path } from '@incus/client/calls.js';
import { request, update } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { isSame } from '../../editor/merge.js';
import { yamlOf } from '../../editor/yaml.js';
import { assignments, flag, incus, projectFlag, withInput, withoutEmpty, type Word } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { MemberSelect } from '../objects/member-fields.js';
import { ListenAddressField, PROTOCOLS } from './listen-address.js';
import type { TypedNetwork } from './network.js';
import { TargetPicker, useTargets } from './target-picker.js';

const NEW_PORT: NetworkForwardPort = { description: '', protocol: 'tcp', listen_port: '', target_port: '', target_address: '' };

/** Undefined on a single server, and for mesh and OVN networks, whose forwards belong to the cluster. */
export const memberOfForward = ({ location }: NetworkForward): string | undefined =>
  location === '' || location === 'none' ? undefined : location;

/** @param seen The forward to edit. Without it, a new one. */
export function ForwardDialog({ network, type, seen }: TypedNetwork & { readonly seen?: NetworkForward }): ReactNode {
  const { project, server } = useSession();
  const inProject = useProjectUrl();
  const hasMember = server.environment.server_clustered && type.forwards === 'member';
  const [member, setMember] = useState(seen ? (memberOfForward(seen) ?? '') : hasMember ? server.environment.server_name : '');
  const [typed, setAddress] = useState(seen?.listen_address ?? '');
  const [description, setDescription] = useState(seen?.description ?? '');
  const [rest, setRest] = useState(seen?.config['target_address'] ?? '');
  const [ports, setPorts] = useState(seen?.ports ?? [NEW_PORT]);

  const [address, target] = [typed.trim(), member || undefined];
  const targets = useTargets(network, address, target);
  const put = { description, config: withoutEmpty({ ...seen?.config, target_address: rest.trim() }), ports };
  const command = (verb: Word, ...words: readonly Word[]): string =>
    incus('network', 'forward', verb, network.name, address || 'ADDRESS', ...words, flag('target', target), projectFlag(project));
  const commands = seen
    ? withInput(command('edit'), yamlOf(put))
    : [
        command('create', assignments(put.config), flag('description', description)),
        ...ports.map((port) =>
          command(['port', 'add'], port.protocol, port.listen_port || 'PORT', port.target_address || 'TARGET', port.target_port || false),
        ),
      ];
  const save = (): Promise<unknown> =>
    seen === undefined
      ? request('POST', inProject(path`/1.0/networks/${network.name}/forwards`, { target }), { listen_address: address, ...put })
      : update<NetworkForward>(inProject(path`/1.0/networks/${network.name}/forwards/${address}`, { target }), (current) => {
          if (!isSame(current, seen)) throw new Error(`Somebody else changed the forward "${address}". Close this dialog and start again`);
          return put;
        });
  return (
    <FormDialog
      title={seen ? `Edit the forward ${address}` : 'Create a forward'}
      isWide
      submitLabel={seen ? 'Save' : 'Create'}
      command={commands}
      onSubmit={save}
    >
      {seen === undefined && (
        <div className="field-row">
          <ListenAddressField type={type} member={target} value={typed} onChange={setAddress} />
          {hasMember && <MemberSelect hint="It reaches the instances on this member." value={member} onChange={setMember} />}
        </div>
      )}
      <TextField label="Description" value={description} onChange={setDescription} />
      {ports.map((port, index) => (
        <PortRow
          key={index}
          number={index + 1}
          port={port}
          targets={targets}
          onChange={(changed) => setPorts(ports.toSpliced(index, 1, ...(changed ? [changed] : [])))}
        />
      ))}
      <div>
        <Button
          isSmall
          icon={Plus}
          onClick={() => setPorts([...ports, { ...NEW_PORT, target_address: ports.at(-1)?.target_address ?? '' }])}
        >
          Add port
        </Button>
      </div>
      <TargetPicker label="Target of all other traffic" none="None" targets={targets} value={rest} onChange={setRest} />
    </FormDialog>
  );
}

interface PortRowProps {
  readonly number: number;
  readonly port: NetworkForwardPort;
  readonly targets: readonly NetworkLease[];
  /** Undefined removes the port. */
  readonly onChange: (port: NetworkForwardPort | undefined) => void;
}

function PortRow({ number, port, targets, onChange }: PortRowProps): ReactNode {
  const field = (key: 'protocol' | 'listen_port' | 'target_address' | 'target_port') => ({
    value: port[key],
    onChange: (value: string) => onChange({ ...port, [key]: value }),
  });
  return (
    <div className="forward-port" role="group" aria-label={`Port ${number}`}>
      <Select label="Protocol" options={PROTOCOLS} {...field('protocol')} />
      <TextField label="Ports" placeholder="80,8000-8010" required {...field('listen_port')} />
      <TargetPicker label="Target" targets={targets} {...field('target_address')} />
      <TextField label="Target ports" placeholder="The same" {...field('target_port')} />
      <Button tone="quiet" isSmall icon={X} aria-label={`Remove port ${number}`} onClick={() => onChange(undefined)} />
    </div>
  );
}
