import { Pencil } from 'lucide-react';
import type { ReactNode } from 'react';
import { isRootDisk } from '@incus/api/devices/devices.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { byteSizeError, parseByteSize } from '@incus/api/values/units.js';
import { DevicesCard } from '../../../editor/devices.js';
import { BootOrderDialog } from '../../../editor/hardware/boot-order-dialog.js';
import { bootOrderOf } from '../../../editor/hardware/boot-order.js';
import { commandsOf, type DeviceOwner, saveDevices } from '../../../editor/hardware/device-owner.js';
import { spaced } from '../../../text/quantities.js';
import { Button } from '../../../ui/button.js';
import { FormDialog, openDialog } from '../../../ui/dialog.js';
import { Notice } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { Facts } from '../../../ui/values.js';
import { FirmwareField } from '../firmware-field.js';
import { FIRMWARE, firmwareOf } from '../firmware.js';
import { inheritedOf, InstanceKeysDialog } from './instance-keys.js';
import { limitsOf, type TabProps } from './tab.js';
import { useAllowed } from '../../../api/restrictions.js';
import { TooLarge } from '../too-large.js';
import { useDeviceOwner } from './use-device-owner.js';

const MIB = 2 ** 20;
/** The default of `size.state`, which also holds the NVRAM. */
const STATE_MIB = 500;

export function HardwareTab({ instance, may }: TabProps): ReactNode {
  const { type, expanded_devices: expandedDevices = {}, expanded_config: config = {} } = instance;
  const owner = useDeviceOwner(instance);
  const [canEdit, isVm] = [may('instance', 'can_edit'), type === 'virtual-machine'];
  const edit = (what: string, dialog: Parameters<typeof openDialog>[0]): ReactNode =>
    canEdit && (
      <Button isSmall icon={Pencil} aria-label={`Edit ${what}`} onClick={() => openDialog(dialog)}>
        Edit
      </Button>
    );
  const autostart = config['boot.autostart'];
  return (
    <>
      {canEdit && isVm && <StateSpace instance={instance} owner={owner} />}
      <div className="with-aside">
        <DevicesCard owner={owner} isReadOnly={!canEdit} />
        <div className="stack">
          <Card title="System" actions={edit('system', <SystemDialog instance={instance} member={owner.instance?.member} />)}>
            <Facts
              facts={{
                ...limitsOf(instance),
                Firmware: isVm && FIRMWARE[firmwareOf(config)].label,
                Guest: isVm && config['image.os'],
                Hibernation: isTrue(config['migration.stateful']) ? 'On' : 'Off',
                Autostart: isTrue(autostart) ? 'Always' : isFalse(autostart) ? 'Never' : 'If it was running',
              }}
            />
          </Card>
          {isVm && (
            <Card title="Boot order" actions={edit('boot order', <BootOrderDialog owner={owner} />)}>
              <ol className="boot-order">
                {bootOrderOf(expandedDevices).map((device) => (
                  <li key={device}>{device}</li>
                ))}
              </ol>
            </Card>
          )}
        </div>
      </div>
    </>
  );
}

function SystemDialog({ instance, member }: { readonly instance: Instance; readonly member: string | undefined }): ReactNode {
  const isVm = instance.type === 'virtual-machine';
  const mayNest = useAllowed()(`restricted.${instance.type}s.nesting`);
  const hints = {
    'limits.cpu': 'A number, or CPUs of the host such as 0-3.',
    'limits.memory': '',
    'boot.autostart': 'By default it starts if it was running.',
    'migration.stateful': isVm
      ? 'Rules out directories that are shared with the host.'
      : 'Needs CRIU on the server. It does not work with systemd in the container.',
    ...(mayNest && { 'security.nesting': isVm ? 'The guest can run VMs.' : 'For Docker and other containers inside it.' }),
    'security.protection.delete': '',
  };
  return (
    <InstanceKeysDialog title={`System of ${instance.name}`} instance={instance} hints={hints}>
      {(value, onChange) => (
        <>
          {isVm && (
            <FirmwareField
              value={firmwareOf({ ...inheritedOf(instance), ...value })}
              onChange={(firmware) => onChange({ ...value, ...FIRMWARE[firmware].keys })}
            />
          )}
          <TooLarge cpus={value['limits.cpu']} memory={value['limits.memory']} member={member} />
        </>
      )}
    </InstanceKeysDialog>
  );
}

const mibOf = (size = ''): number => (byteSizeError(size) === undefined ? Math.ceil(parseByteSize(size) / MIB) : 0);

/** On a pool with quotas, a hibernation fails if the memory does not fit. */
function StateSpace({ instance, owner }: { readonly instance: Instance; readonly owner: DeviceOwner }): ReactNode {
  const { expanded_config: config = {}, expanded_devices: devices = {} } = instance;
  const [name, root] = Object.entries(devices).find(([, device]) => isRootDisk(device)) ?? [];
  const [memory, space] = [mibOf(config['limits.memory'] ?? '1GiB'), mibOf(root?.['size.state']) || STATE_MIB];
  if (name === undefined || !isTrue(config['migration.stateful']) || memory < space) return null;
  const size = `${memory + STATE_MIB}MiB`;
  const changes = { [name]: { ...root, 'size.state': size } };
  const dialog = (
    <FormDialog
      title="Make space for hibernation"
      submitLabel="Save"
      command={commandsOf(owner, changes)}
      onSubmit={() => saveDevices(owner, changes)}
    >
      <p>The root disk gets {spaced(size)} for the saved state, beside its own size.</p>
    </FormDialog>
  );
  return (
    <Notice
      tone="warning"
      action={
        <Button isSmall onClick={() => openDialog(dialog)}>
          Make space
        </Button>
      }
    >
      Hibernation can fail: the VM has {memory} MiB of memory, and {space} MiB to save it in.
    </Notice>
  );
}
