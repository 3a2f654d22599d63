// Checks responses against an OpenAPI document. Unlike a client, it also rejects fields that the document lacks.
import { load } from "./tools.js";

const Ajv = load("ajv/dist/2020");
const PREFIX = "/shoal/v1/";
const COMBINATORS = ["allOf", "anyOf", "oneOf"];

/** The JSON texts in a body. The unfinished last line of a stream is left out. */
function documentsOf(type, text) {
  const lines = text.split("\n").slice(0, -1);
  if (type === "text/event-stream") return lines.filter((line) => line.startsWith("data:")).map((line) => line.slice(5));
  if (type === "application/x-ndjson") return lines;
  return type === "application/json" ? [text] : [];
}

export class OpenApi {
  #ajv = new Ajv({ strict: false, validateFormats: false, allErrors: true, inlineRefs: false, code: { optimize: false } });
  #validators = new Map();
  #schemas;
  /** Each operation, with a `name` such as `GET tasks/{task}`. */
  operations = [];

  constructor(text) {
    const { paths, components } = JSON.parse(text.replaceAll('"#/components/schemas/', '"'));
    this.#schemas = components.schemas;
    for (const [name, schema] of Object.entries(this.#schemas)) this.#ajv.addSchema(this.#closedInside(schema), name);
    for (const [path, methods] of Object.entries(paths)) {
      for (const [method, operation] of Object.entries(methods)) {
        const name = `${method.toUpperCase()} ${path.slice(PREFIX.length)}`;
        this.operations.push({ ...operation, name, pattern: new RegExp(`^${name.replace(/\{\w+\}/, "[^/]+")}$`) });
      }
    }
  }

  /** The operation of a request. A literal path wins over one with a parameter. */
  find(method, url) {
    const request = `${method} ${new URL(url).pathname.slice(PREFIX.length)}`;
    const matching = this.operations.filter(({ pattern }) => pattern.test(request));
    return matching.find(({ name }) => name === request) ?? matching[0];
  }

  /** What is wrong with a response, as a list of messages. */
  faults({ method, url, status, contentType, text }) {
    const operation = this.find(method, url);
    if (!operation) return [`${method} ${new URL(url).pathname} is not in the OpenAPI document`];
    const type = contentType?.split(";")[0] ?? "";
    const where = `${operation.name}, status ${status}`;
    const response = operation.responses[status] ?? (status >= 400 ? operation.responses.default : undefined);
    if (!response) return [`${where}: the status is not documented`];
    if (!response.content && text === "") return [];
    const media = response.content?.[type] ?? response.content?.["*/*"];
    if (!media) return [`${where}: the content type "${type}" is not documented`];
    if (!media.schema) return [];
    if (!this.#validators.has(media)) this.#validators.set(media, this.#ajv.compile(this.#closed(media.schema)));
    const validate = this.#validators.get(media);
    return documentsOf(type, text).flatMap((document) => {
      if (validate(JSON.parse(document))) return [];
      const errors = validate.errors.slice(0, 8).map(({ instancePath, message, params }) => {
        return `${instancePath} ${message} ${params.unevaluatedProperty ?? params.additionalProperty ?? ""}`;
      });
      return [`${where}: ${errors.join("; ")} in ${document.slice(0, 400)}`];
    });
  }

  #hasProperties(schema) {
    const parts = [this.#schemas[schema.$ref] ?? [], ...COMBINATORS.map((keyword) => schema[keyword] ?? [])].flat();
    const isEmptyStruct = schema.type === "object" && !("additionalProperties" in schema);
    return isEmptyStruct || schema.properties !== undefined || parts.some((part) => this.#hasProperties(part));
  }

  /** The schema of a whole value, which admits no other fields. */
  #closed(schema) {
    const inside = this.#closedInside(schema);
    return this.#hasProperties(schema) ? { unevaluatedProperties: false, ...inside } : inside;
  }

  /** A named schema or a branch can describe a part of an object, so only the values in it are closed. */
  #closedInside(schema) {
    if (typeof schema !== "object") return schema;
    const copy = { ...schema };
    for (const keyword of COMBINATORS) copy[keyword] &&= copy[keyword].map((part) => this.#closedInside(part));
    for (const keyword of ["items", "additionalProperties"]) copy[keyword] &&= this.#closed(copy[keyword]);
    const close = ([name, property]) => [name, this.#closed(property)];
    copy.properties &&= Object.fromEntries(Object.entries(copy.properties).map(close));
    return copy;
  }
}
