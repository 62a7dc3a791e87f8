import { type Shape, patch, struct, text } from '../values/go-json.schema.js';
import type { WarningPut } from './warning.js';

const warningPutFields = {
  status: text,
} satisfies Shape<WarningPut>;

export const WarningPutSchema = struct<WarningPut>(warningPutFields);
export const WarningPutPatchSchema = patch<WarningPut>(warningPutFields);
