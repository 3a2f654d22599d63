"""WordPress, MariaDB, Mosquitto, etcd and Gitea, with the volumes, users and start-up steps of their official images."""

from pathlib import Path

from images import Image

WORDPRESS_ENTRYPOINT = """#!/bin/sh -e
if [ ! -e wp-config.php ]; then
  cp -R /usr/share/wordpress/. .
  chown -R www-data:www-data .
fi
rm -f /run/apache2.pid
exec "$@"
"""
WORDPRESS_CONFIGURATION = """<?php
foreach (['HOST', 'NAME', 'USER', 'PASSWORD'] as $key) define("DB_$key", getenv("WORDPRESS_DB_$key"));
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
define('AUTOMATIC_UPDATER_DISABLED', true);
function wp_mail() { return true; }
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
"""
APACHE_MODULES = {f"{name}_module": f"mod_{name}.so" for name in ("mpm_prefork", "authz_core", "dir")}
APACHE_CONFIGURATION = """ServerName localhost
Listen 80
User www-data
Group www-data
PidFile /run/apache2.pid
ErrorLog /dev/stderr
DocumentRoot /var/www/html
DirectoryIndex index.php
<Directory />
  AllowOverride None
</Directory>
<Files *.php>
  SetHandler application/x-httpd-php
</Files>
"""
MARIADB_ENTRYPOINT = """#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
  chown -R mysql:mysql /var/lib/mysql /run/mysqld
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
  {
    echo "create database mysql;"
    echo "use mysql;"
    echo "set @auth_root_socket = 'mysql';"
    cat /usr/share/mysql/mysql_system_tables.sql /usr/share/mysql/mysql_system_tables_data.sql
    echo "flush privileges;"
    echo "create database $MARIADB_DATABASE;"
    echo "grant all on $MARIADB_DATABASE.* to $MARIADB_USER identified by '$MARIADB_PASSWORD';"
  } | mariadbd --bootstrap
fi
exec "$@"
"""
MOSQUITTO_ENTRYPOINT = """#!/bin/sh
[ "$(id -u)" != 0 ] || chown -R mosquitto:mosquitto /mosquitto
exec "$@"
"""
GITEA_ENTRYPOINT = """#!/bin/sh -e
[ "$RELEASE" != broken ] || exit 1
if [ "$(id -u)" = 0 ]; then
  chown git:git /data
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
mkdir -p /data/custom/conf
[ -e /data/custom/conf/app.ini ] || cp /etc/gitea.ini /data/custom/conf/app.ini
exec "$@"
"""
# It turns off all that connects to other hosts: the update check, avatars, mail, mirrors, migrations, webhooks and OpenID.
GITEA_CONFIGURATION = """RUN_USER = git
[server]
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = postgres
HOST = db:5432
NAME = postgres
USER = postgres
PASSWD = example
[security]
INSTALL_LOCK = true
DISABLE_WEBHOOKS = true
[repository]
DISABLE_MIGRATIONS = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[picture]
DISABLE_GRAVATAR = true
ENABLE_FEDERATED_AVATAR = false
[mailer]
ENABLED = false
[mirror]
ENABLED = false
[actions]
ENABLED = false
[openid]
ENABLE_OPENID_SIGNIN = false
ENABLE_OPENID_SIGNUP = false
"""
ENTRYPOINT = "/usr/local/bin/docker-entrypoint.sh"


def wordpress(packages: Path) -> Image:
    php = next(packages.glob("usr/lib/apache2/modules/libphp*.so"))
    files = APACHE_MODULES | {"php_module": php.name}
    modules = {name: f"/usr/lib/apache2/modules/{file}" for name, file in files.items()}
    directory = next(packages.glob("usr/lib/php/*/mysqli.so")).parent.relative_to(packages)
    extensions = [f"/{directory}/{name}.so" for name in ("mysqlnd", "mysqli", "ctype", "xml")]
    loads = "".join(f"LoadModule {name} {path}\n" for name, path in modules.items())
    return Image(
        tag="wordpress:6",
        user="www-data",
        programs=["/usr/sbin/apache2", *modules.values(), *extensions],
        files={
            ENTRYPOINT: WORDPRESS_ENTRYPOINT,
            "/etc/apache2/apache2.conf": loads + APACHE_CONFIGURATION,
            "/usr/local/etc/php/conf.d/extensions.ini": "".join(f"extension={path}\n" for path in extensions),
            "/usr/share/wordpress/wp-config.php": WORDPRESS_CONFIGURATION,
        },
        config={
            "Entrypoint": [ENTRYPOINT],
            "Cmd": ["apache2", "-DFOREGROUND"],
            "Env": ["PHP_INI_SCAN_DIR=/usr/local/etc/php/conf.d"],
            "WorkingDir": "/var/www/html",
            "Volumes": {"/var/www/html": {}},
            "StopSignal": "SIGWINCH",
        },
        directories=["/var/www/html", "/run"],
        trees=["/usr/share/wordpress", "/usr/share/zoneinfo"],
    )


MARIADB = Image(
    tag="mariadb:10",
    user="mysql",
    programs=["/usr/sbin/mariadbd"],
    files={
        ENTRYPOINT: MARIADB_ENTRYPOINT,
        "/etc/mysql/my.cnf": "[mariadbd]\nskip-name-resolve\ninnodb-log-file-size = 8M\n",
    },
    config={"Entrypoint": [ENTRYPOINT], "Cmd": ["mariadbd"], "Volumes": {"/var/lib/mysql": {}}},
    directories=["/var/lib/mysql", "/run/mysqld"],
    trees=["/usr/share/mysql"],
)
MOSQUITTO = Image(
    tag="eclipse-mosquitto:2",
    user="mosquitto",
    programs=["/usr/sbin/mosquitto"],
    files={ENTRYPOINT: MOSQUITTO_ENTRYPOINT},
    config={
        "Entrypoint": [ENTRYPOINT],
        "Cmd": ["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"],
        "Volumes": {"/mosquitto/data": {}, "/mosquitto/log": {}},
    },
    directories=["/mosquitto/config", "/mosquitto/data", "/mosquitto/log"],
)
ETCD = Image(tag="etcd:3", user="etcd", programs=["/usr/bin/etcd"], files={}, config={"Cmd": ["etcd"]})
GITEA = Image(
    tag="gitea:1",
    user="git",
    programs=["/bin/gitea", "/usr/bin/git"],
    files={ENTRYPOINT: GITEA_ENTRYPOINT, "/etc/gitea.ini": GITEA_CONFIGURATION},
    config={
        "Entrypoint": [ENTRYPOINT],
        "Cmd": ["gitea", "web"],
        "Env": ["GITEA_WORK_DIR=/data", "HOME=/data", "USER=git"],
    },
    directories=["/data"],
)
