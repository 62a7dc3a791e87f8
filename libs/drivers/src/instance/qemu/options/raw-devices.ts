/** Options in `raw.qemu` for which QEMU creates a device by itself, before any of ours. */
import { entriesOf, optionsIn } from './option-entries.js';
import type { Words } from './qemu-options.js';
import type { Section } from './raw-config.js';

const VGA_MODELS: ReadonlyMap<string, string> = new Map(
  Object.entries({ std: 'VGA', cirrus: 'cirrus-vga', qxl: 'qxl-vga', virtio: 'virtio-vga', vmware: 'vmware-svga' }),
);

/** `-vga MODEL` would add a second screen in the slot of our first port. It sets the model of the VM's screen instead. */
export function withoutVga(raw: Words): { readonly words: Words; readonly sections: readonly Section[] } {
  const options = optionsIn(raw);
  const modelOf = ([name, value = '']: readonly string[]): string | undefined => (name === '-vga' ? VGA_MODELS.get(value) : undefined);
  const model = options.map(modelOf).findLast((one) => one !== undefined);
  return {
    words: options.filter((option) => modelOf(option) === undefined).flat(),
    sections: model === undefined ? [] : [{ group: 'device', id: 'qemu_gpu', index: 0, entries: new Map([['driver', model]]) }],
  };
}

/** How many slots of the root bus `-nic`, `-net nic` and `-audio model=…` take. */
export const slotsTakenBy = (raw: Words): number =>
  optionsIn(raw).filter((option) => {
    const [name, value = ''] = option;
    return (
      (name === '-nic' && value !== 'none') ||
      (name === '-net' && /^nic\b/.test(value)) ||
      (name === '-audio' && entriesOf(option).has('model'))
    );
  }).length;

/** Network back ends start programs: the bridge helper, scripts of tap devices, an SMB server. */
export const startsPrograms = (raw: Words, sections: readonly Section[]): boolean =>
  raw.some((word) => ['-netdev', '-nic', '-net'].includes(word)) || sections.some(({ group }) => group === 'netdev');

/** QEMU refuses to start a VNC server beside a display that draws with OpenGL, such as `-spice gl=on`. */
export const usesOpenGl = (words: Words): boolean =>
  optionsIn(words).some((option) => /^--?(spice|display)$/.test(option[0]) && (entriesOf(option).get('gl') ?? 'off') !== 'off');
