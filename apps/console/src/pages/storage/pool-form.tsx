import { type ReactNode, useState } from 'react';
import type { HostDisk } from '@incus/api/host/host.js';
import type { PoolSource, StorageDriverInfo } from '@incus/api/server/drivers.js';
import { MEMBER_POOL_KEYS } from '@incus/api/storage/storage-pool.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { useDrivers } from '../../api/drivers.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { flag, incus } from '../../text/commands.js';
import { Select, TextField } from '../../ui/fields.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { useServers } from '../objects/member-fields.js';
import { creationOf, type MemberValues } from '../objects/member-values.js';
import { type DiskChoice, DiskPicker } from './disk-picker.js';
import { diskLabel, disksUrl, type MemberDisk, requireStillEmpty } from './disks.js';
import { PoolFields } from './pool-fields.js';

export const takesDisk = ({ fields }: PoolSource): boolean => fields.some(({ type }) => type === 'disk');

/** The drivers that this server can use, the best first. */
export function useUsableDrivers(): readonly StorageDriverInfo[] {
  const usable = useSession().server.environment.storage_supported_drivers;
  return (useDrivers().data?.storage ?? []).filter(({ name }) => usable.some(({ Name }) => Name === name));
}

interface PoolFormOptions {
  readonly name: string;
  readonly description?: string;
  /** Further keys. */
  readonly more?: ConfigMap;
  readonly isOffered?: (driver: StorageDriverInfo) => boolean;
  /** Is chosen from the start. */
  readonly disk?: MemberDisk | undefined;
  /** Called when the driver or the source changes, to which further keys may not apply. */
  readonly onSwitch?: () => void;
}

export interface PoolForm {
  readonly fields: ReactNode;
  readonly driver: string;
  /** Those that the fields set. */
  readonly keys: readonly string[];
  readonly formatsDisk: boolean;
  readonly isIncomplete: boolean;
  readonly command: string;
  readonly create: () => Promise<unknown>;
}

/** The driver and the storage of a new pool, asked as the server describes its drivers. */
export function usePoolForm({ name, description = '', more, isOffered = () => true, disk, onSwitch }: PoolFormOptions): PoolForm {
  const { server_clustered: isClustered } = useSession().server.environment;
  const members = useServers().map(({ server_name }) => server_name);
  const [described, drivers] = [useDrivers(), useUsableDrivers().filter(isOffered)];
  const [chosen, choose] = useState({ driver: '', source: '' });
  const [values, setValues] = useState<MemberValues>({ all: {} });
  const [disks, setDisks] = useState<Readonly<Record<string, DiskChoice>>>(disk ? { [disk.member]: disk.disk } : {});
  const [answer, setAnswer] = useState('');
  const driver = drivers.find((one) => one.name === chosen.driver) ?? drivers[0];
  const sources = driver?.sources ?? [];
  const own = useApi<HostDisk[]>(sources.some(takesDisk) ? disksUrl('') : undefined, { refresh: 'actions' });
  const hasDisk = disk !== undefined || own.data?.some(({ empty }) => empty) === true;
  const source = sources.find((one) => one.name === chosen.source) ?? sources.find((one) => hasDisk || !takesDisk(one));

  const diskField = source?.fields.find(({ type }) => type === 'disk');
  const hosts = diskField === undefined ? [] : isClustered ? members : [''];
  const formatted = hosts.flatMap((member) => {
    const choice = disks[member];
    return typeof choice === 'object' ? [{ member, disk: choice }] : [];
  });
  const confirmation = [...new Set(formatted.map((one) => one.disk.name))].join(' ');
  const placed = diskField === undefined ? trimmed(values) : valuesOfDisks(diskField.key, formatted);
  const { body, words } = creationOf({ ...placed, all: { ...more, ...source?.config, ...placed.all } }, members, MEMBER_POOL_KEYS);

  const change = (next: typeof chosen): void => {
    choose(next);
    onSwitch?.();
    setValues({ all: {} });
  };
  // The default source follows the list of disks, but only until the user has begun to fill it in.
  const keepSource = (): void => choose({ driver: driver?.name ?? '', source: source?.name ?? '' });
  const fields = driver && (
    <>
      <Select
        label="Driver"
        hint={driver.summary}
        options={drivers.map((one) => ({ value: one.name, label: one.label }))}
        value={driver.name}
        onChange={(value) => change({ driver: value, source: '' })}
      />
      {sources.length > 1 && (
        <Select
          label="Stored in"
          options={sources.map((one) => ({ value: one.name, label: one.label }))}
          value={source?.name ?? ''}
          onChange={(value) => change({ driver: driver.name, source: value })}
        />
      )}
      {diskField === undefined ? (
        <PoolFields
          fields={source?.fields ?? []}
          members={members}
          value={values}
          onChange={(next) => {
            keepSource();
            setValues(next);
          }}
        />
      ) : (
        hosts.map((member) => (
          <DiskPicker
            key={member}
            label={diskField.label}
            member={member}
            offersLoopFile={hosts.length > 1 && sources.some((one) => one.name === 'loop')}
            value={disks[member]}
            onChange={(choice) => {
              keepSource();
              setDisks({ ...disks, [member]: choice });
            }}
          />
        ))
      )}
      {formatted.length > 0 && (
        <>
          <Notice tone="warning">
            {formatted.map((one) => (
              <p key={one.member}>
                <strong>{diskLabel(one.disk)}</strong> will be formatted{one.member && ` on ${one.member}`}.
              </p>
            ))}
          </Notice>
          <TextField label={`Type ${confirmation} to confirm`} value={answer} onChange={setAnswer} />
        </>
      )}
    </>
  );
  const lacksDisk = hosts.some((member) => disks[member] === undefined) || (formatted.length > 0 && answer.trim() !== confirmation);
  return {
    fields: <Loaded query={described}>{() => fields}</Loaded>,
    driver: driver?.name ?? '',
    keys: sources.flatMap((one) => [...(one === source ? one.fields.map(({ key }) => key) : []), ...Object.keys(one.config ?? {})]),
    formatsDisk: diskField !== undefined,
    isIncomplete: driver === undefined || (isClustered && members.length === 0) || lacksDisk,
    command: incus('storage', 'create', name || 'NAME', driver?.name ?? 'DRIVER', words, flag('description', description)),
    async create() {
      await requireStillEmpty(formatted);
      return request('POST', '/1.0/storage-pools', { name, driver: driver?.name, description, ...body });
    },
  };
}

const trimmedKeys = (config: ConfigMap): ConfigMap => Object.fromEntries(Object.entries(config).map(([key, text]) => [key, text.trim()]));

const trimmed = ({ all, each }: MemberValues): MemberValues => ({
  all: trimmedKeys(all),
  each: each && Object.fromEntries(Object.entries(each).map(([member, config]) => [member, trimmedKeys(config)])),
});

function valuesOfDisks(key: string, disks: readonly MemberDisk[]): MemberValues {
  const each = Object.fromEntries(disks.map(({ member, disk }) => [member, { [key]: disk.path }]));
  return { all: each[''] ?? {}, each };
}
