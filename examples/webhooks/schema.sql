-- The audit table: one row for each event that its receiver has accepted.
CREATE TABLE deliveries (
  customer text,
  event bigint,
  status integer NOT NULL,
  at timestamptz NOT NULL DEFAULT now(),
  PRIMARY KEY (customer, event)
);
CREATE INDEX ON deliveries (at);
