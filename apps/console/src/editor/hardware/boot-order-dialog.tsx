import { ArrowDown, ArrowUp } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { Button } from '../../ui/button.js';
import { FormDialog } from '../../ui/dialog.js';
import { bootOrderOf, withBootOrder } from './boot-order.js';
import { commandsOf, type DeviceOwner, devicesOf, saveDevices } from './device-owner.js';
import { choiceName, choiceOf } from './network-choice.js';

export function BootOrderDialog({ owner }: { readonly owner: DeviceOwner }): ReactNode {
  const devices = devicesOf(owner);
  const [order, setOrder] = useState(() => bootOrderOf(devices));
  const changes = withBootOrder(devices, order);
  const move = (at: number, by: number): void => setOrder(order.toSpliced(at, 1).toSpliced(at + by, 0, order[at] ?? ''));
  return (
    <FormDialog
      title="Boot order"
      submitLabel="Save"
      isIncomplete={Object.keys(changes).length === 0}
      command={commandsOf(owner, changes)}
      onSubmit={() => saveDevices(owner, changes)}
    >
      <p className="muted">The firmware tries the devices from the top, from the next start on.</p>
      <div className="choices" role="list">
        {order.map((name, at) => (
          <div key={name} className="choice" role="listitem">
            <span className="grow">
              <strong>{name}</strong> <span className="muted">{devices[name]?.['source'] ?? choiceName(choiceOf(devices[name]))}</span>
            </span>
            <Button isSmall icon={ArrowUp} aria-label={`Move ${name} up`} disabled={at === 0} onClick={() => move(at, -1)} />
            <Button
              isSmall
              icon={ArrowDown}
              aria-label={`Move ${name} down`}
              disabled={at === order.length - 1}
              onClick={() => move(at, 1)}
            />
          </div>
        ))}
      </div>
    </FormDialog>
  );
}
