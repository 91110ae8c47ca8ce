/**
 * The list of tools stays in an agent's context for its whole session, so it has a short form of each schema. The server
 * still checks arguments and results against the full one.
 */
import { McpServer, type RegisteredTool, type StandardSchemaWithJSON } from '@modelcontextprotocol/server';
import { z } from 'zod';

type JsonSchema = z.core.JSONSchema.JSONSchema;

const hasDescription = (schema: unknown): boolean => JSON.stringify(schema).includes('"description":"');

/**
 * A result shows its own names and types, so below the top level only the fields remain that need an explanation.
 * Every value that fits the schema also fits its outline.
 */
function outline(schema: JsonSchema, isTop = false): JsonSchema {
  const { type, description, anyOf, items, properties = {}, additionalProperties: values } = schema;
  const [value, other, ...more] = anyOf ?? [];
  if (typeof value?.type === 'string' && !value.enum && other?.type === 'null' && more.length === 0) {
    const both = [value.description, description].filter(Boolean).join('; ');
    return { ...outline({ ...value, description: both }), type: [value.type, 'null'] };
  }
  const fields = Object.entries(properties).filter(([, field]) => isTop || hasDescription(field));
  return {
    ...(type && { type }),
    ...(schema.enum && { enum: schema.enum }),
    ...(description && { description }),
    ...(anyOf && { anyOf: anyOf.map((one) => outline(one)) }),
    ...(items && hasDescription(items) && { items: outline(items as JsonSchema) }),
    ...(values && hasDescription(values) && { additionalProperties: outline(values as JsonSchema) }),
    ...(fields.length > 0 && {
      properties: Object.fromEntries(fields.map(([name, field]) => [name, outline(field as JsonSchema)])),
    }),
  };
}

/** Returns a schema that validates like `schema`, and appears in the list of tools as `listed` returns it. */
function listedAs(schema: z.ZodType, listed: () => Record<string, unknown>): StandardSchemaWithJSON {
  return { '~standard': { ...schema['~standard'], jsonSchema: { input: listed, output: listed } } };
}

/** It lacks only `$schema`, because MCP's default dialect is that of zod. */
function shortInput(schema: z.ZodType): StandardSchemaWithJSON {
  return listedAs(schema, () => {
    const { $schema: _, ...listed } = z.toJSONSchema(schema, { io: 'input' });
    return listed;
  });
}

/** A server that lists the short form of every zod schema of its tools. */
export class ConciseServer extends McpServer {
  /** Of several tools with the same result, only the first one describes it. */
  readonly #describedBy = new Map<z.ZodType, string>();

  override registerTool(
    name: string,
    config: { inputSchema?: unknown; outputSchema?: unknown },
    handler: unknown,
  ): RegisteredTool {
    const { inputSchema, outputSchema } = config;
    const short = {
      ...config,
      ...(inputSchema instanceof z.ZodType && { inputSchema: shortInput(inputSchema) }),
      ...(outputSchema instanceof z.ZodType && { outputSchema: this.#shortOutput(name, outputSchema) }),
    };
    // Callers see the overloads of McpServer, which have already checked the handler against the schemas.
    return super.registerTool(name, short as never, handler as never);
  }

  #shortOutput(name: string, schema: z.ZodType): StandardSchemaWithJSON {
    const first = this.#describedBy.getOrInsert(schema, name);
    return listedAs(schema, () =>
      first === name
        ? outline(z.toJSONSchema(schema), true)
        : { type: 'object', description: `like the result of ${first}` },
    );
  }
}
