import { z } from 'zod';
import { struct, text } from '../values/go-json.schema.js';
import { STACK_ACTIONS, type StackPost } from './stack.js';

export const StackPostSchema = struct<StackPost>({ action: z.enum(STACK_ACTIONS), member: text });
