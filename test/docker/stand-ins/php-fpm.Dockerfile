FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends php-fpm \
    && ln -s /usr/sbin/php-fpm?.* /usr/local/sbin/php-fpm && mkdir -p /run/php && cd /etc/php/*/fpm/pool.d \
    && printf '%s\n' '[global]' daemonize=no error_log=/proc/self/fd/2 \
        '[www]' listen=9000 access.log=/proc/self/fd/2 > zz.conf
COPY entrypoint.sh /usr/local/bin/docker-php-entrypoint
ENV MAIN_PROGRAM=php-fpm
STOPSIGNAL SIGQUIT
WORKDIR /var/www/html
ENTRYPOINT ["docker-php-entrypoint"]
CMD ["php-fpm"]
