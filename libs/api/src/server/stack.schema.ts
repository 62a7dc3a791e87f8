import { z } from 'zod';
import { struct, text, uint32 } from '../values/go-json.schema.js';
import { STACK_ACTIONS, type StackPost, type StacksPost } from './stack.js';

export const StackPostSchema = struct<StackPost>({ action: z.enum(STACK_ACTIONS), member: text, id: uint32, snapshot: text });
export const StacksPostSchema = struct<StacksPost>({ repository: text, backup: text, pool: text });
