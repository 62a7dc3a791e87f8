import type { ReactNode } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { Select, TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import type { DeviceFieldsProps } from './device-draft.js';
import { type DeviceOwner, devicesOf, isVm } from './device-owner.js';
import { OptionFields } from './option-fields.js';

interface Endpoint {
  readonly protocol: string;
  readonly address: string;
  readonly port: string;
}

const PROTOCOLS = [
  { value: 'tcp', label: 'TCP' },
  { value: 'udp', label: 'UDP' },
];
const PORTS = { required: true, pattern: '[0-9]+([,\\-][0-9]+)*', title: 'A port, or several such as 80,8000-8010' };

function endpointOf(text = ''): Endpoint | undefined {
  const [, protocol, address = '', port = ''] = /^(tcp|udp):\[?(.*?)\]?:([^:]*)$/.exec(text) ?? [];
  return protocol === undefined ? undefined : { protocol, address, port };
}

const textOf = ({ protocol, address, port }: Endpoint): string => `${protocol}:${address.includes(':') ? `[${address}]` : address}:${port}`;

/** A VM is reached by NAT, which needs one address of the host. */
export const newPort = (owner: DeviceOwner): ConfigMap =>
  isVm(owner)
    ? { type: 'proxy', listen: 'tcp::', connect: 'tcp:0.0.0.0:', nat: 'true' }
    : { type: 'proxy', listen: 'tcp:0.0.0.0:', connect: 'tcp:127.0.0.1:' };

export function describePort({ listen, connect, bind = 'host' }: ConfigMap): string {
  const [from, to] = [endpointOf(listen), endpointOf(connect)];
  if (from === undefined || to === undefined || bind !== 'host') return `${listen ?? ''} on the ${bind} → ${connect ?? ''}`;
  return `${from.protocol.toUpperCase()} ${from.port} on ${from.address === '0.0.0.0' ? 'the host' : from.address} → ${to.port}`;
}

export function PortFields(props: DeviceFieldsProps): ReactNode {
  const { owner, draft, onChange } = props;
  const { device } = draft;
  const [from, to] = [endpointOf(device['listen']), endpointOf(device['connect'])];
  if (from === undefined || to === undefined || (device['bind'] ?? 'host') !== 'host')
    return <OptionFields {...props} hints={{ listen: '', connect: '', bind: '' }} />;
  const set = (listen: Partial<Endpoint>, connect: Partial<Endpoint> = {}): void =>
    onChange({ device: { ...device, listen: textOf({ ...from, ...listen }), connect: textOf({ ...to, ...connect }) } });
  const lacksAddress = isVm(owner) && !Object.values(devicesOf(owner)).some((one) => one['ipv4.address'] || one['ipv6.address']);
  return (
    <>
      {lacksAddress && <Notice tone="warning">First give a NIC of this VM a fixed IPv4 address.</Notice>}
      <div className="key-fields">
        <TextField label="Port on the host" value={from.port} onChange={(port) => set({ port })} {...PORTS} />
        <TextField label="Port in the instance" value={to.port} onChange={(port) => set({}, { port })} {...PORTS} />
        <Select label="Protocol" value={from.protocol} options={PROTOCOLS} onChange={(protocol) => set({ protocol }, { protocol })} />
        <TextField
          label="Address of the host"
          hint={isVm(owner) ? 'The one that clients connect to.' : '0.0.0.0: all of them.'}
          value={from.address}
          onChange={(address) => set({ address: address.trim() })}
          required
        />
      </div>
    </>
  );
}
