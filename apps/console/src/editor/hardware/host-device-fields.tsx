import type { ReactNode } from 'react';
import { withoutEmpty } from '../../text/commands.js';
import { Select } from '../../ui/fields.js';
import { Loaded, Notice } from '../../ui/notice.js';
import type { DeviceFieldsProps } from './device-draft.js';
import { isVm } from './device-owner.js';
import { type HostDevice, hostDevicesOf, type HostDeviceType, isSelectedBy, SELECTORS, useResources } from './host-devices.js';
import { OptionFields } from './option-fields.js';

export function HostDeviceFields(props: DeviceFieldsProps): ReactNode {
  const { owner, draft, isNew, onChange } = props;
  const type = draft.device['type'] as HostDeviceType;
  const { isAllowed, query } = useResources(owner.instance?.member);
  const unselected = Object.fromEntries(SELECTORS[type].map((option) => [option, '']));
  if (!isAllowed) return <OptionFields {...props} hints={unselected} />;
  const picker = (devices: readonly HostDevice[]): ReactNode => {
    const chosen = devices.find((one) => isSelectedBy(draft.device, one));
    // Without a selector, the server would pass through every device of the type.
    const isSet = !isNew || SELECTORS[type].some((option) => draft.device[option]);
    const none = devices.length === 0 ? `${owner.instance?.member ?? 'This server'} has none` : 'Choose one';
    const choose = (label: string): void =>
      onChange({ device: withoutEmpty({ ...draft.device, ...unselected, ...devices.find((one) => one.label === label)?.options }) });
    return (
      <Select
        label="Device of the host"
        value={chosen?.label ?? ''}
        options={[
          { value: '', label: isSet && !chosen ? 'As its keys say' : none, isDisabled: chosen !== undefined },
          ...devices.map(({ label }) => label),
        ]}
        onChange={choose}
        required={!isSet}
      />
    );
  };
  return (
    <>
      <Loaded query={query}>{(resources) => picker(hostDevicesOf(resources, type))}</Loaded>
      {type !== 'usb' && isVm(owner) && (
        <Notice tone="warning">
          While the VM runs, the host cannot use this device. Do not choose one that the host needs, such as its NIC or its disk controller.
        </Notice>
      )}
    </>
  );
}
