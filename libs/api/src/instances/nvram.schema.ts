import { z } from 'zod';
import { mapOf, optionalTimestamp, type Shape, struct, structOrNull, text, texts } from '../values/go-json.schema.js';
import type { InstanceDebugRepairPost, InstanceNVRAMPatch, InstanceNVRAMVariablePut } from './nvram.js';

const variableFields = {
  data: z.unknown().optional(),
  attributes: texts,
  timestamp: optionalTimestamp,
} satisfies Shape<InstanceNVRAMVariablePut>;

export const InstanceNVRAMVariablePutSchema = struct<InstanceNVRAMVariablePut>(variableFields);
export const InstanceNVRAMPatchSchema: z.ZodType<InstanceNVRAMPatch> = mapOf(mapOf(structOrNull<InstanceNVRAMVariablePut>(variableFields)));
export const InstanceDebugRepairPostSchema = struct<InstanceDebugRepairPost>({ action: text });
