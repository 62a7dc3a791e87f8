import { readKernelFile } from '../usage/usage-counters.js';

/** The instructions that programs look for at their start. The other flags of x86 describe the kernel, the firmware or a mitigation. */
const OF_PROGRAMS =
  /^(sse|ssse|avx|amx|bmi|fma|xsave|aes|vaes|sha|gfni|pclmul|vpclmul|popcnt|abm|adx|f16c|movbe|rdrand|rdseed|rtm|cx16|pku)/;
/** The first CPU's lines are enough. */
const BYTES_MAX = 16_384;

/** What a running program may use of this host's CPU. */
export function instructionFlags(cpuinfo = readKernelFile('/proc/cpuinfo', BYTES_MAX) ?? ''): string[] {
  const [, name, list = ''] = /^(flags|Features)\s*: (.*)$/m.exec(cpuinfo) ?? [];
  return list.split(' ').filter((flag) => (name === 'Features' ? flag !== '' : OF_PROGRAMS.test(flag)));
}
