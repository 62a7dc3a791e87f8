import { readKernelFile } from '../usage/usage-counters.js';

/** The instructions that programs look for at their start. The other flags of x86 describe the kernel, the firmware or a mitigation. */
const OF_PROGRAMS = [
  /^(pni|sse|ssse|avx|amx|bmi|fma|xsave|xop|tbm|3dnow|popcnt|abm|adx|f16c|movbe|movdir|erms|cx16|lahf_lm|fsgsbase)/,
  /^(aes|vaes|sha|gfni|pclmul|vpclmul|rdrand|rdseed|rdpid|rdtscp|rtm|hle|mpx|pku|clflushopt|clwb|clzero)/,
];
/** Each adds registers, and CRIU restores a process only into the same set of registers. */
const OF_REGISTERS = ['avx', 'avx512f', 'mpx', 'pku', 'amx_tile', 'sve'];
/** The first CPU's lines are enough. */
const BYTES_MAX = 16_384;

/** What a running program may use of this host's CPU. */
export function instructionFlags(cpuinfo = readKernelFile('/proc/cpuinfo', BYTES_MAX) ?? ''): string[] {
  const [, name, list = ''] = /^(flags|Features)\s*: (.*)$/m.exec(cpuinfo) ?? [];
  return list.split(' ').filter((flag) => (name === 'Features' ? flag !== '' : OF_PROGRAMS.some((some) => some.test(flag))));
}

/** Flags that a CPU lacks or has, for which it cannot resume what ran on the `source`. */
export const unfitFlags = (source: readonly string[], target: readonly string[]): Readonly<Record<'without' | 'with', string[]>> => ({
  without: source.filter((flag) => !target.includes(flag)),
  with: OF_REGISTERS.filter((flag) => target.includes(flag) && !source.includes(flag)),
});
