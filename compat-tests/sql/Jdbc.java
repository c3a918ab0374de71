import java.sql.*;
import java.time.OffsetDateTime;
import java.util.*;

/** Asks what Metabase and other tools on PostgreSQL's JDBC driver ask, of the topics that harness/sql.py has filled. */
public class Jdbc {
    public static void main(String[] arguments) throws Exception {
        try (Connection connection = DriverManager.getConnection("jdbc:postgresql://" + arguments[0] + "/weir", "ana", "")) {
            connection.setReadOnly(true);
            connection.setTransactionIsolation(Connection.TRANSACTION_READ_UNCOMMITTED);
            expect(true, connection.isValid(300));
            metadata(connection.getMetaData());
            queries(connection);
        }
    }

    static void metadata(DatabaseMetaData about) throws SQLException {
        expect("PostgreSQL", about.getDatabaseProductName());
        expect(List.of("weir"), rows(about.getCatalogs(), "TABLE_CAT"));
        expect(List.of("information_schema", "pg_catalog", "public"), rows(about.getSchemas(), "TABLE_SCHEM"));
        expect(List.of("shop.page-views TABLE", "users TABLE"),
            rows(about.getTables(null, "public", "%", new String[] {"TABLE", "VIEW"}), "TABLE_NAME", "TABLE_TYPE"));
        expect(List.of("key text 1", "city text 2", "age int8 3", "score float8 4", "active bool 5", "value text 6"),
            rows(about.getColumns(null, "public", "users", "%"), "COLUMN_NAME", "TYPE_NAME", "ORDINAL_POSITION"));
        expect(List.of(), rows(about.getPrimaryKeys(null, "public", "users"), "COLUMN_NAME"));
        expect(List.of(), rows(about.getImportedKeys(null, "public", "users"), "FKCOLUMN_NAME"));
        expect(List.of(), rows(about.getIndexInfo(null, "public", "users", false, false), "INDEX_NAME"));
    }

    static void queries(Connection connection) throws SQLException {
        String query = "SELECT \"public\".\"users\".\"age\" AS \"age\", score, active FROM \"public\".\"users\" WHERE key = ? AND age < ?";
        try (PreparedStatement statement = connection.prepareStatement(query)) {
            // From the fifth time on it is prepared at the server, and its values come in binary.
            for (int age = 1; age < 9; age++) {
                statement.setString(1, "u" + age);
                statement.setInt(2, 50);
                expect(List.of(age + " " + age / 4.0 + " " + (age % 2 == 0)), rows(statement.executeQuery(), "age", "score", "active"));
            }
        }
        try (PreparedStatement statement = connection.prepareStatement("select min(timestamp) from \"shop.page-views\" where timestamp > ?")) {
            statement.setTimestamp(1, new Timestamp(1_700_000_000_000L));
            ResultSet first = statement.executeQuery();
            first.next();
            expect(1_700_000_010L, first.getObject(1, OffsetDateTime.class).toEpochSecond());
            expect("timestamptz", first.getMetaData().getColumnTypeName(1));
        }
        connection.setAutoCommit(false);
        try (Statement statement = connection.createStatement()) {
            statement.setFetchSize(7);
            expect(60, rows(statement.executeQuery("select offset from \"shop.page-views\""), "offset").size());
        }
        connection.commit();
    }

    static List<String> rows(ResultSet found, String... columns) throws SQLException {
        List<String> rows = new ArrayList<>();
        while (found.next()) {
            StringJoiner row = new StringJoiner(" ");
            for (String column : columns) {
                row.add(String.valueOf(found.getObject(column)));
            }
            rows.add(row.toString());
        }
        return rows;
    }

    static void expect(Object expected, Object found) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }
}
