import { type ReactNode, useEffect, useEffectEvent } from 'react';
import { isRootDisk } from '@incus/api/devices/devices.js';
import { usePoolAbilities } from '../../api/drivers.js';
import { type PoolVolume, useCustomVolumes, usePoolNames } from '../../api/volumes.js';
import { withoutEmpty } from '../../text/commands.js';
import { spaced } from '../../text/quantities.js';
import { Checkbox, FileField, Segments, Select, TextField } from '../../ui/fields.js';
import { Problem } from '../../ui/notice.js';
import { SizeField } from '../../ui/pickers.js';
import { type DeviceFieldsProps, deviceOf } from './device-draft.js';
import { type DeviceOwner, devicesOf, isVm } from './device-owner.js';
import { OptionFields } from './option-fields.js';
import { useQuotas } from '../../api/restrictions.js';
import { diskQuotaOf, limitProps } from '../../text/quotas.js';

export const GENERATED_DISCS: Readonly<Record<string, string>> = {
  'agent:config': 'Installer of the Incus agent',
  'cloud-init:config': 'Cloud-init data',
};

const UPLOAD = 'upload';
const ORIGINS = [
  { value: 'new', label: 'New volume' },
  { value: 'existing', label: 'Existing volume' },
];

export const rootPoolOf = (owner: DeviceOwner): string => Object.values(devicesOf(owner)).find(isRootDisk)?.['pool'] ?? '';

/** The volumes that the owner's member can reach. */
export function useReachableVolumes({ instance }: DeviceOwner, pools: readonly string[]): ReturnType<typeof useCustomVolumes> {
  const { volumes, error } = useCustomVolumes(pools);
  return { volumes: volumes.filter(({ location }) => location === '' || location === (instance?.member ?? location)), error };
}

const keyOf = ({ pool, name }: Pick<PoolVolume, 'pool' | 'name'>): string => `${pool}/${name}`;
const chosenOf = ({ draft: { device } }: DeviceFieldsProps): string => [device['pool'], device['source']].filter(Boolean).join('/');

const optionOf = (volume: PoolVolume) => ({
  value: keyOf(volume),
  label: `${volume.name} in ${volume.pool}${volume.config['size'] && volume.content_type !== 'iso' ? ` (${spaced(volume.config['size'])})` : ''}`,
});

export function RootDiskFields(props: DeviceFieldsProps): ReactNode {
  const ofContainer = diskQuotaOf(useQuotas(), props.draft.device['pool']) ? '' : 'Empty: no limit.';
  const size = isVm(props.owner) ? 'It can grow, but not shrink. The guest must then grow its partition.' : ofContainer;
  const ofVm = isVm(props.owner) && { 'size.state': 'Hibernation needs as much as the VM has memory.', 'io.bus': '' };
  // A different pool needs a move of the instance.
  return <OptionFields {...props} hints={{ ...(props.owner.instance === undefined && { pool: '' }), size, ...ofVm }} />;
}

export function VolumeFields(props: DeviceFieldsProps): ReactNode {
  const { owner, draft, isNew, onChange } = props;
  const { device, volume } = draft;
  const pools = usePoolNames() ?? [];
  const { volumes, error } = useReachableVolumes(owner, pools);
  const isCreated = volume?.action === 'create';
  const offered = volumes.filter(
    ({ content_type: type }) => type === 'filesystem' || (type === 'block' && owner.instance?.type !== 'container'),
  );
  const current = offered.find((one) => keyOf(one) === chosenOf(props));
  const isBlock = isCreated ? isVm(owner) : (current?.content_type ?? (device['path'] ? '' : 'block')) === 'block' && isVm(owner);
  const set = (options: Record<string, string>): void => onChange({ device: withoutEmpty({ ...device, ...options }) });
  const choose = (key: string): void => {
    const chosen = offered.find((one) => keyOf(one) === key);
    set({ pool: chosen?.pool ?? '', source: chosen?.name ?? '', ...(chosen?.content_type === 'block' && { path: '' }) });
  };
  const isShared = usePoolAbilities(device['pool'] || rootPoolOf(owner) || (pools[0] ?? '')).data?.shared === true;
  const mustNotBelong = isCreated && isShared && device['dependent'] === 'true';
  const release = useEffectEvent(() => set({ dependent: '' }));
  useEffect(() => void (mustNotBelong && release()), [mustNotBelong]);
  const quota = diskQuotaOf(useQuotas(), device['pool']);
  const needsPath = !isBlock && current?.content_type !== 'block';
  return (
    <>
      {isNew && owner.instance && (
        <Segments
          label="Origin of the disk"
          options={ORIGINS}
          value={isCreated ? 'new' : 'existing'}
          onChange={(origin) => onChange(origin === 'new' ? newDisk(owner) : { device: { type: 'disk' }, volume: undefined })}
        />
      )}
      <div className="key-fields">
        {isCreated && (
          <Select
            label="Storage pool"
            field="pool"
            value={device['pool'] ?? ''}
            onChange={(pool) => set({ pool })}
            options={pools}
            required
          />
        )}
        {isNew && !isCreated && (
          <Select
            label="Volume"
            field="source"
            value={chosenOf(props)}
            onChange={choose}
            options={[{ value: '', label: offered.length === 0 ? 'No volumes yet' : 'Choose one' }, ...offered.map(optionOf)]}
            required
          />
        )}
        {(isCreated || (!isNew && current && owner.instance)) && (
          <SizeField
            label="Size"
            hint={isBlock ? 'It can grow later, but not shrink.' : 'Empty: no limit.'}
            value={volume !== undefined && 'size' in volume ? volume.size : (current?.config['size'] ?? '')}
            onChange={(size) => onChange({ volume: { action: isCreated ? 'create' : 'resize', size } })}
            required={isBlock && volume !== undefined}
            {...limitProps(quota)}
          />
        )}
        {isCreated && (
          <TextField
            label="Name of the volume"
            field="source"
            placeholder={deviceOf(owner, draft)['source']}
            value={device['source'] ?? ''}
            onChange={(source) => set({ source })}
          />
        )}
        {needsPath && (
          <TextField
            label="Path in the instance"
            field="path"
            placeholder="/data"
            value={device['path'] ?? ''}
            onChange={(path) => set({ path })}
            required
          />
        )}
      </div>
      <OptionFields {...props} hints={{ ...(isBlock && { 'io.bus': '' }), readonly: '' }} />
      {owner.instance && (
        <Checkbox
          label="Belongs to the instance"
          hint={
            isShared
              ? 'Not possible in a shared pool: the volume has its own snapshots, and outlives the instance.'
              : 'It is snapshotted, copied, moved and deleted with the instance. That rules out live migration of a VM.'
          }
          disabled={isShared}
          value={device['dependent'] === 'true'}
          onChange={(isOn) => set({ dependent: isOn ? 'true' : '' })}
        />
      )}
      <Problem error={error} />
    </>
  );
}

export const newDisk = (owner: DeviceOwner): Pick<DeviceFieldsProps['draft'], 'device' | 'volume'> =>
  owner.instance === undefined
    ? { device: { type: 'disk' } }
    : {
        device: { type: 'disk', pool: rootPoolOf(owner), ...(!owner.instance.migratesLive && { dependent: 'true' }) },
        volume: { action: 'create', size: isVm(owner) ? '10GiB' : '' },
      };

export function CdFields(props: DeviceFieldsProps): ReactNode {
  const { owner, draft, onChange } = props;
  const { volumes, error } = useReachableVolumes(owner, usePoolNames() ?? []);
  const isos = volumes.filter(({ content_type }) => content_type === 'iso');
  const chosen = draft.volume?.action === 'upload' ? UPLOAD : chosenOf(props);
  const options = [
    ...isos.map(optionOf),
    ...Object.entries(GENERATED_DISCS).map(([value, label]) => ({ value, label })),
    ...(owner.instance ? [{ value: UPLOAD, label: 'Upload an ISO' }] : []),
  ];
  const choose = (key: string): void => {
    const iso = isos.find((one) => keyOf(one) === key);
    const disc = key === UPLOAD ? { pool: rootPoolOf(owner), source: '' } : { pool: iso?.pool, source: iso?.name ?? key };
    // A guest that ejects its disc leaves the drive detached.
    const device = withoutEmpty({ ...draft.device, ...disc, attached: '' });
    onChange({ device, volume: key === UPLOAD ? { action: 'upload', file: undefined } : undefined });
  };
  const other = options.some(({ value }) => value === chosen) ? [] : [{ value: chosen, label: chosen || 'Choose one' }];
  return (
    <>
      <Select label="Disc" value={chosen} onChange={choose} options={[...other, ...options]} required />
      {chosen === UPLOAD && (
        <FileField
          label="ISO file"
          accept=".iso"
          required
          hint={`It stays in the pool ${rootPoolOf(owner)} as a volume.`}
          onChange={(file) => onChange({ volume: { action: 'upload', file } })}
        />
      )}
      <OptionFields {...props} hints={{ attached: 'No: the disc is ejected.', 'io.bus': 'The setup of Windows needs usb.' }} />
      <Problem error={error} />
    </>
  );
}

export const HostPathFields = (props: DeviceFieldsProps): ReactNode => (
  <OptionFields
    {...props}
    hints={{
      source: 'A directory, file or block device of the host, such as /srv/media.',
      path: isVm(props.owner) ? 'Empty for a block device or a disk image.' : '',
      readonly: '',
      ...(!isVm(props.owner) && { shift: "Yes: the host's files have the same owners in the container." }),
    }}
  />
);
