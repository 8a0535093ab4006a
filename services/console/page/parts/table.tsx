/** A table in pages, so that a long list costs no more than a short one. On a phone each row becomes a block. */
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { formatCount } from "../../../../src/core/api/units.ts";
import { hrefWith, parameter } from "../location.ts";
import { Empty } from "./layout.tsx";

export interface Column<Row> {
  readonly name: string;
  /** `actions`: its name is only read aloud. */
  readonly kind?: "number" | "actions";
  cell(row: Row): ComponentChildren;
}

export interface TableProps<Row> {
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  keyOf(row: Row): string | number;
  readonly empty: ComponentChildren;
  /** For a table beside the view's main one, whose page is in the URL. */
  readonly rowsPerPage?: number;
}

const mainRowsPerPage = 50;

export function Table<Row>({ columns, rows, keyOf, empty, rowsPerPage }: TableProps<Row>): JSX.Element {
  const [ownPage, setOwnPage] = useState(1);
  if (rows.length === 0) return <Empty>{empty}</Empty>;
  const size = rowsPerPage ?? mainRowsPerPage;
  const pages = Math.ceil(rows.length / size);
  const wanted = rowsPerPage === undefined ? Number.parseInt(parameter("page"), 10) || 1 : ownPage;
  const page = Math.max(1, Math.min(pages, wanted));
  const shown = rows.slice((page - 1) * size, page * size);
  const turn = (to: number, text: string): ComponentChildren => {
    if (to < 1 || to > pages) return <span class="dim">{text}</span>;
    if (rowsPerPage === undefined) return <a href={hrefWith({ page: String(to) })}>{text}</a>;
    return (
      <button type="button" class="link" onClick={() => setOwnPage(to)}>
        {text}
      </button>
    );
  };
  return (
    <>
      <table>
        <thead>
          <tr>
            {columns.map(({ name, kind }) => (
              <th key={name} scope="col" class={kind}>
                {kind === "actions" ? <span class="unseen">{name}</span> : name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {shown.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map(({ name, kind, cell }) => (
                <td key={name} class={kind} data-name={name}>
                  <div>{cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {pages > 1 && (
        <p class="pager">
          <span class="dim">
            {formatCount((page - 1) * size + 1)} to {formatCount((page - 1) * size + shown.length)} of{" "}
            {formatCount(rows.length)}
          </span>
          {turn(page - 1, "Previous")}
          {turn(page + 1, "Next")}
        </p>
      )}
    </>
  );
}
