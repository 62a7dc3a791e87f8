import { Plus, X } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type {
  NetworkLoadBalancer,
  NetworkLoadBalancerBackend,
  NetworkLoadBalancerPort,
} from '@incus/api/networks/network-load-balancer.js';
import { path } from '@incus/client/calls.js';
import { request, update } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { isSame } from '../../editor/merge.js';
import { yamlOf } from '../../editor/yaml.js';
import { flag, incus, projectFlag, withInput, type Word } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkboxes, Select, TextField } from '../../ui/fields.js';
import { ListenAddressField, PROTOCOLS } from './listen-address.js';
import type { TypedNetwork } from './network.js';
import { TargetPicker, useTargets } from './target-picker.js';

/** A port sends to all backends but those that the user has taken out, so that it follows their changes. */
interface Port extends Omit<NetworkLoadBalancerPort, 'target_backend'> {
  readonly without: readonly string[];
}

const NEW_PORT: Port = { description: '', protocol: 'tcp', listen_port: '', without: [] };
const NEW_BACKEND: NetworkLoadBalancerBackend = { name: '', description: '', target_address: '', target_port: '' };

const replaced = <T,>(all: readonly T[], index: number, ...by: readonly T[]): T[] => all.toSpliced(index, 1, ...by);

function freeName(wanted: string, taken: readonly string[]): string {
  for (let number = 1; ; number++) {
    const name = number === 1 ? wanted : `${wanted}-${number}`;
    if (!taken.includes(name)) return name;
  }
}

/** @param seen The load balancer to edit. Without it, a new one. */
export function LoadBalancerDialog({ network, type, seen }: TypedNetwork & { readonly seen?: NetworkLoadBalancer }): ReactNode {
  const { project } = useSession();
  const inProject = useProjectUrl();
  const [typed, setAddress] = useState(seen?.listen_address ?? '');
  const [description, setDescription] = useState(seen?.description ?? '');
  const [backends, setBackends] = useState(seen?.backends ?? [NEW_BACKEND]);
  const names = backends.map(({ name }) => name).filter(Boolean);
  const [ports, setPorts] = useState<readonly Port[]>(
    seen?.ports.map(({ target_backend: used, ...port }) => ({ ...port, without: names.filter((name) => !used.includes(name)) })) ?? [
      NEW_PORT,
    ],
  );
  const address = typed.trim();
  const targets = useTargets(network, address);
  const usedBy = ({ without }: Port): string[] => names.filter((name) => !without.includes(name));
  const put = {
    ...{ description, config: seen?.config ?? {}, backends },
    ports: ports.map((port) => ({
      description: port.description,
      protocol: port.protocol,
      listen_port: port.listen_port,
      target_backend: usedBy(port),
    })),
  };

  const command = (verb: Word, ...words: readonly Word[]): string =>
    incus('network', 'load-balancer', verb, network.name, address || 'ADDRESS', ...words, projectFlag(project));
  const commands = seen
    ? withInput(command('edit'), yamlOf(put))
    : [
        command('create', flag('description', description)),
        ...backends.map((one) => command(['backend', 'add'], one.name || 'NAME', one.target_address || 'TARGET', one.target_port || false)),
        ...ports.map((port) => command(['port', 'add'], port.protocol, port.listen_port || 'PORT', usedBy(port).join() || 'BACKENDS')),
      ];
  const url = path`/1.0/networks/${network.name}/load-balancers`;
  const save = (): Promise<unknown> =>
    seen === undefined
      ? request('POST', inProject(url), { listen_address: address, ...put })
      : update<NetworkLoadBalancer>(inProject(`${url}${path`/${address}`}`), (current) => {
          if (!isSame(current, seen))
            throw new Error(`The load balancer "${address}" has changed since you opened it. Close this dialog and start again`);
          return put;
        });
  const retarget = (backend: NetworkLoadBalancerBackend, target: string): NetworkLoadBalancerBackend => {
    const isStored = seen?.backends.some(({ name }) => name === backend.name) === true;
    const wanted = targets.find((lease) => lease.address === target)?.hostname ?? 'backend';
    const others = names.filter((name) => name !== backend.name);
    return { ...backend, target_address: target, name: isStored ? backend.name : freeName(wanted, others) };
  };

  return (
    <FormDialog
      title={seen ? `Edit the load balancer ${address}` : 'Create a load balancer'}
      isWide
      submitLabel={seen ? 'Save' : 'Create'}
      command={commands}
      onSubmit={save}
    >
      {seen === undefined && <ListenAddressField type={type} value={typed} onChange={setAddress} />}
      <TextField label="Description" value={description} onChange={setDescription} />
      {backends.map((backend, index) => (
        <div key={index} className="listener-row backend" role="group" aria-label={`Backend ${index + 1}`}>
          <TargetPicker
            label="Backend"
            targets={targets}
            value={backend.target_address}
            onChange={(target) => setBackends(replaced(backends, index, retarget(backend, target)))}
          />
          <TextField
            label="Target ports"
            placeholder="The same"
            value={backend.target_port}
            onChange={(target_port) => setBackends(replaced(backends, index, { ...backend, target_port }))}
          />
          <Button
            tone="quiet"
            isSmall
            icon={X}
            aria-label={`Remove backend ${index + 1}`}
            onClick={() => setBackends(replaced(backends, index))}
          />
        </div>
      ))}
      <div>
        <Button
          isSmall
          icon={Plus}
          onClick={() => setBackends([...backends, { ...NEW_BACKEND, target_port: backends.at(-1)?.target_port ?? '' }])}
        >
          Add backend
        </Button>
      </div>
      {ports.map((port, index) => {
        const change = (fields: Partial<Port>): void => setPorts(replaced(ports, index, { ...port, ...fields }));
        return (
          <div key={index} className="listener-row port" role="group" aria-label={`Port ${index + 1}`}>
            <Select label="Protocol" options={PROTOCOLS} value={port.protocol} onChange={(protocol) => change({ protocol })} />
            <TextField
              label="Ports"
              placeholder="80,443"
              required
              value={port.listen_port}
              onChange={(listen_port) => change({ listen_port })}
            />
            <Button
              tone="quiet"
              isSmall
              icon={X}
              aria-label={`Remove port ${index + 1}`}
              onClick={() => setPorts(replaced(ports, index))}
            />
            {(names.length > 1 || port.without.length > 0) && (
              <Checkboxes
                label="Sends to"
                options={names}
                value={usedBy(port)}
                onChange={(used) => change({ without: names.filter((name) => !used.includes(name)) })}
              />
            )}
          </div>
        );
      })}
      <div>
        <Button isSmall icon={Plus} onClick={() => setPorts([...ports, NEW_PORT])}>
          Add port
        </Button>
      </div>
    </FormDialog>
  );
}
