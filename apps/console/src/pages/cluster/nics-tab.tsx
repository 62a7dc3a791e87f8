import { Cable } from 'lucide-react';
import type { ReactNode } from 'react';
import type { HostNic } from '@incus/api/host/host.js';
import { useApi } from '../../api/queries.js';
import { sentenceOf } from '../../text/format.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { None, Status, type Tone } from '../../ui/values.js';
import { ObjectList } from '../objects/object-list.js';
import { type Host, hostUrl } from './hosts.js';

const TONES: Readonly<Record<HostNic['state'], Tone>> = { up: 'good', down: 'neutral', 'no-carrier': 'warning' };

const typeOf = ({ type, vlan, bond_mode: mode }: HostNic): string =>
  vlan !== null ? `VLAN ${vlan}` : `${/^(vxlan|gre|tun)$/.test(type) ? type.toUpperCase() : sentenceOf(type)}${mode && ` (${mode})`}`;

const speedOf = (speed: number): string => (speed < 1000 ? `${speed} Mbit/s` : `${speed / 1000} Gbit/s`);

function linksOf(nic: HostNic, all: readonly HostNic[]): string[] {
  const ports = all.filter(({ master }) => master === nic.name).map(({ name }) => name);
  return [
    nic.parent && `On ${nic.parent}`,
    nic.master && `Port of ${nic.master}`,
    ports.length > 0 ? `Ports: ${ports.join(', ')}` : '',
  ].filter(Boolean);
}

export function NicsTab({ host }: { readonly host: Host }): ReactNode {
  return (
    <Loaded query={useApi<HostNic[]>(hostUrl(host, '/1.0/x-host/interfaces'), { everyMs: 10_000, refresh: 'actions' })}>
      {(nics) => (
        <>
          <ObjectList
            label="NICs"
            rows={nics}
            rowKey={({ name }) => name}
            textOf={(nic) => [nic.name, nic.hwaddr, typeOf(nic), sentenceOf(nic.state), ...nic.addresses, ...linksOf(nic, nics)].join(' ')}
            empty={<Empty icon={Cable} title="No interfaces besides loopback" />}
            columns={[
              {
                title: 'Name',
                sortBy: ({ name }) => name,
                cell: (nic) => (
                  <>
                    <strong>{nic.name}</strong>
                    <div className="hint">{typeOf(nic)}</div>
                  </>
                ),
              },
              {
                title: 'State',
                cell: ({ state, speed, type }) => (
                  <>
                    <Status status={sentenceOf(state)} tone={type === 'bridge' && state === 'no-carrier' ? 'neutral' : TONES[state]} />
                    {speed !== null && state === 'up' && <div className="hint">{speedOf(speed)}</div>}
                  </>
                ),
              },
              { title: 'Addresses', cell: ({ addresses }) => <Lines texts={addresses} /> },
              { title: 'Connected', isMinor: true, cell: (nic) => <Lines texts={linksOf(nic, nics)} /> },
              { title: 'MAC address', isMinor: true, cell: ({ hwaddr }) => hwaddr || <None /> },
              { title: 'MTU', isMinor: true, isNumber: true, cell: ({ mtu }) => mtu },
            ]}
          />
          <p className="hint">Change these with the host's own tools, such as ifupdown, Netplan or systemd-networkd.</p>
        </>
      )}
    </Loaded>
  );
}

const Lines = ({ texts }: { readonly texts: readonly string[] }): ReactNode =>
  texts.length === 0 ? (
    <None />
  ) : (
    texts.map((text) => (
      <div key={text} className="host-text">
        {text}
      </div>
    ))
  );
