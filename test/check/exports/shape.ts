/** The form in which the types of the libraries are stored and compared. */

/**
 * A text is a type without parts, as TypeScript writes it: `number`, `"cut"` or `AbortSignal`. With `#` before it, it is the name
 * of an entry in {@link ExportedTypes.named}.
 */
export type Shape = string | Union | Generic | Structure;

export interface Union {
  readonly anyOf: readonly Shape[];
}

/** A type of the language or of another package, such as `Promise<T>`. */
export interface Generic {
  readonly generic: string;
  readonly of: readonly Shape[];
}

export interface Structure {
  /** The name of an optional field ends with `?`. */
  readonly fields?: Readonly<Record<string, Shape>>;
  /** One for each overload. */
  readonly calls?: readonly Signature[];
  readonly constructors?: readonly Signature[];
}

export interface Signature {
  /** In their order. The name of an optional parameter ends with `?`, and that of a rest parameter begins with `...`. */
  readonly parameters: Readonly<Record<string, Shape>>;
  readonly result: Shape;
}

export interface ExportedTypes {
  /** Functions, classes and constants, by names such as `baton/client BatonClient`. */
  readonly values: Readonly<Record<string, Shape>>;
  readonly types: Readonly<Record<string, Shape>>;
  readonly named: Readonly<Record<string, Shape>>;
}
