import { INSTANCE_STEPS } from './instances.js';
import { SETTING_STEPS } from './settings.js';
import type { StepKind } from './step.js';
import { VOLUME_STEPS } from './volumes.js';

export const STEP_KINDS: Record<string, StepKind> = { ...INSTANCE_STEPS, ...VOLUME_STEPS, ...SETTING_STEPS };
