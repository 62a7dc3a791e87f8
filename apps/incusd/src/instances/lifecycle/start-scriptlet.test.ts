import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { pino } from 'pino';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { StartingVm, StartStage } from '@incus/drivers/instance/start-stages.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { StartScriptlet } from './start-scriptlet.js';

const KEY = 'raw.qemu.scriptlet';
const asked: unknown[] = [];
let slice: DaemonSlice;
let machine: StartingVm;
let scriptlet: StartScriptlet;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const made = await slice.ask('POST', '/1.0/instances', { name: 'v1', type: 'virtual-machine', source: { type: 'none' } });
  expect(await slice.outcome(made)).toBe('');
  const instances = {
    render: () => ({ name: 'v1', expanded_config: { 'limits.cpu': '2' }, expanded_devices: { root: { type: 'disk' } } }),
  };
  scriptlet = new StartScriptlet(slice.store, instances as never, pino({ level: 'silent' }));
});
afterAll(() => slice.dispose());
beforeEach(() => {
  asked.length = 0;
  machine = {
    command: { words: ['-S'], sections: [{ name: 'device "gpu"', entries: { driver: 'virtio-vga' } }] },
    run: async (command, args) => {
      asked.push([command, args]);
      return { status: 'prelaunch' };
    },
  };
});

const run = (stage: StartStage, ...lines: string[]): Promise<void> => {
  const source = `def qemu_hook(instance, stage):\n${lines.map((line) => `    ${line}\n`).join('')}`;
  const id = slice.store.readNow((view) => view.get<{ id: number }>("SELECT id FROM instances WHERE name = 'v1'"))?.id ?? 0;
  return scriptlet.atStage({ id, config: { [KEY]: source } } as unknown as InstanceSpec, stage, machine);
};

describe('raw.qemu.scriptlet', () => {
  test.each([
    ['foo', 'line 1: undefined: foo'],
    ['def qemu_hook(instance):\n    pass\n', 'defines arguments'],
    ['def other():\n    pass\n', 'is required but has not been found'],
  ])('is refused when it is set: %j', async (source, reason) => {
    const { status, error } = await slice.ask('PATCH', '/1.0/instances/v1', { config: { [KEY]: source } });
    expect([status, error]).toEqual([400, expect.stringContaining(reason)]);
  });

  test('changes how QEMU is started', async () => {
    await run(
      'config',
      'set_qemu_cmdline(get_qemu_cmdline() + ["-msg", instance.expanded_config["limits.cpu"]])',
      'set_qemu_conf([{"name": one["name"], "entries": {"driver": "VGA"}} for one in get_qemu_conf()])',
    );
    expect(machine.command).toEqual({ words: ['-S', '-msg', '2'], sections: [{ name: 'device "gpu"', entries: { driver: 'VGA' } }] });
  });

  test('sends QMP commands in all three forms', async () => {
    await run(
      'pre-start',
      'same = run_qmp({"execute": "query-status"})["return"] == run_command("query-status")',
      'qom_set(path = "/machine", property = "x", value = 3 if same else 4)',
    );
    expect(asked).toEqual([
      ['query-status', {}],
      ['query-status', {}],
      ['qom-set', { path: '/machine', property: 'x', value: 3 }],
    ]);
  });

  test.each([
    ['config', 'device_del(id = "gpu")', 'device_del cannot be called at config stage'],
    ['early', 'set_qemu_conf([])', 'set_qemu_conf can only be called at config stage'],
    ['config', 'set_qemu_cmdline(["-bios", "x"])', 'Addition or deletion of -bios or -kernel is unsupported'],
    ['config', 'set_qemu_conf([{"name": "machine", "entries": {"usb": True}}])', 'set_qemu_conf requires a valid configuration'],
    ['early', 'qom_list("/machine")', 'Expected only keyword arguments, got 1 positional argument'],
    ['early', 'return stage', 'Failed with unexpected return value: "early"'],
  ] as const)('ends the start at stage %s by %s', async (stage, line, reason) => {
    await expect(run(stage, line)).rejects.toThrow(reason);
  });
});
